// The page for a user without a session.

import { signIn, signInProblem } from "../lib/api.js";
import { useStore } from "../lib/store.js";
import { html, useEffect } from "../lib/view.js";
import { Command, ProblemNotice } from "../parts/basics.js";

export function SignInPage() {
  const problem = useStore(signInProblem);
  useEffect(() => void (document.title = "Sign in · zlayer"), []);
  function onSubmit(event) {
    event.preventDefault();
    signIn({ token: event.target.elements.token.value.trim() });
    event.target.reset();
  }
  return html`<main class="sign-in stack">
    <div class="row"><img src="icon.svg" alt="" width="28" height="28" /><h1>Sign in to zlayer</h1></div>
    ${problem && html`<${ProblemNotice} problem=${problem} />`}
    <div class="card body stack">
      <p>Run this where the CLI reaches the cluster. It opens a link that signs you in, and works once.</p>
      <${Command} text="zlayerd ui" />
    </div>
    <form class="card body stack" onSubmit=${onSubmit}>
      <label class="field">Or paste an API token
        <input name="token" type="password" required pattern="\\s*[!-~]+\\s*" maxlength="512" autocomplete="off" />
      </label>
      <div class="row">
        <span class="muted">It is exchanged for a session, and not stored.</span>
        <button class="primary end">Sign in</button>
      </div>
    </form>
  </main>`;
}
