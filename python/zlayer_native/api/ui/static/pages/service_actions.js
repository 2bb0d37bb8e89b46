// Service actions.

import { path, request } from "../lib/api.js";
import { capital, command, counted } from "../lib/format.js";

async function post(name, verb, body, done) {
  const { pending, partial, notes } = await request(path`services/${name}/${verb}`, { method: "POST", body });
  return [
    done,
    pending > 0 && `No node was found for ${counted(pending, "replica")}.`,
    partial?.length > 0 && `Nodes that do not have the change yet: ${partial.join(", ")}.`,
    ...(notes ?? []).map((note) => `${capital(note)}.`),
  ].filter(Boolean).join(" ");
}

/** Return an action that needs no input. `word` is its verb in the API and the CLI. */
const plain = ({ name }, word, verb, done, text, isHarmful = false) => ({
  verb,
  title: `${verb} ${word === "pause" || word === "resume" ? "of " : ""}${name}?`,
  text,
  isHarmful,
  command: () => command("service", word, name),
  run: () => post(name, word, undefined, `${done} ${name}.`),
});

const scale = ({ name, wanted }) => ({
  verb: "Scale",
  title: `Scale ${name}`,
  text: `It is set to ${counted(wanted, "replica")}. Scaling does not create a version.`,
  fields: [{ name: "replicas", label: "Replicas", type: "number", min: 0, step: 1, required: true, value: String(wanted) }],
  command: ({ replicas }) => command("service", "scale", `${name}=${Number(replicas)}`),
  run: ({ replicas }) => post(name, "scale", { replicas: Number(replicas) }, `Scaling ${name} to ${counted(Number(replicas), "replica")}.`),
});

/** The request names the version, so that a concurrent update does not change what the user confirmed. */
export function rollBack({ name, version, waiting, versions, rollback_to }, to) {
  const isBack = to === rollback_to || versions.find((one) => one.version === to)?.proven;
  const text = [
    waiting && `Version ${waiting.version}, which has not started, is dropped.`,
    !isBack && `Version ${to} is not known to have worked, and its needs are not checked.`,
    to === version ? "No replica is replaced for that." : "Replicas are replaced a few at a time, as in an update.",
  ];
  return {
    verb: isBack ? "Roll back" : "Switch",
    title: isBack ? `Roll ${name} back to version ${to}?` : `Switch ${name} to version ${to}?`,
    text: text.filter(Boolean).join(" "),
    isHarmful: true,
    command: () => command("service", "rollback", name, "--to", to),
    run: () => post(name, "rollback", { to }, `Changed ${name}.`),
  };
}

/** Return the actions that make sense in the service's present state. */
export function serviceActions(service) {
  const { intent, kind, phase, paused, rollback_to } = service;
  if (intent === "remove") return [];
  if (intent === "stop") return [plain(service, "start", "Start", "Starting", "Its replicas are placed and started again.")];
  const isHalted = paused || phase === "held";
  return [
    isHalted && plain(service, "resume", "Resume update", "Resumed the update of", "The update goes on where it stopped."),
    !isHalted && phase === "rolling" && plain(service, "pause", "Pause update", "Paused the update of", "No more replicas are replaced until you resume it."),
    kind === "service" && scale(service),
    plain(service, "restart", "Restart", "Restarting", "Every replica is replaced, a few at a time, as in an update.", true),
    rollback_to != null && rollBack(service, rollback_to),
    plain(service, "stop", "Stop", "Stopping", "All replicas stop. The service stays declared, and can be started again.", true),
  ].filter(Boolean);
}
