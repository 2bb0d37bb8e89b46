// The page and its filters, in the URL's fragment: `#/nodes?state=Suspect`.

import { Store } from "./store.js";

/** The project in the page's query, as in `/ui/?project=vision`; null for all that the user may see. */
export const project = new URLSearchParams(location.search).get("project") || null;

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function current() {
  const [, path = "", query = ""] = location.hash.match(/^#\/([^?]*)\??(.*)$/) ?? [];
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** Whether the user may see projects other than `default`. */
export const hasProjects = new Store(false);

/** `{path: ["nodes"], query: {state: "Suspect"}}` */
export const route = new Store(current());
addEventListener("hashchange", () => route.set(current()));

/** Return `?a=1&b=2`, without the parameters that are empty. A list repeats its parameter. */
export function queryString(query = {}) {
  const pairs = Object.entries(query).flatMap(([key, value]) => [value].flat().map((one) => [key, one]));
  const text = new URLSearchParams(pairs.filter(([, one]) => one != null && one !== "")).toString();
  return text && `?${text}`;
}

/** `PROJECT..NAME` as the API has it, or `PROJECT/NAME` as people type it. */
const QUALIFIED = /^([a-z0-9-]+)(?:\.\.|\/)(.+)$/;

/** Return a name of the API as people read it: `vision/web`. */
export const shownName = (name) => name.replace(QUALIFIED, "$1/$2");

/** Return the name that leads to a service or job of a project, from a list that may cover several. */
export const qualified = (owner, name) => (project || owner === "default" || !hasProjects.value ? name : `${owner}..${name}`);

/** Return the link into another project that a path such as `#/services/vision/web` stands for; null if it is an ordinary one. */
export function elsewhere({ path: [list, ...rest], query }) {
  const name = rest.join("/");
  return ["services", "jobs", "applications"].includes(list) && rest.length <= 2 && QUALIFIED.test(name) ? link([list, name], query) : null;
}

/** Return the link to a page, such as `link(["services", "web"], {tab: "logs"})`. `PROJECT..NAME` leads into that project. */
export function link(path, query) {
  const [, other, name] = String(path[1]).match(QUALIFIED) ?? [];
  const parts = other ? [path[0], name] : path;
  return `${queryString({ project: other })}#/${parts.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

/** Return the link to the first rows of this page with some filters changed. */
export const linkWith = (changes) => link(route.value.path, { ...route.value.query, offset: null, ...changes });

export function go(href) {
  location.assign(href);
}

/** Navigate without a history entry. */
export function replace(href) {
  history.replaceState(null, "", href);
  route.set(current());
}

/** Return a parameter that must be a whole number; null if it is anything else. */
export const whole = (text) => (/^\d{1,15}$/.test(text ?? "") ? Number(text) : null);
