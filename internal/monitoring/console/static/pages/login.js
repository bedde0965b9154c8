// The form to log in. What is typed goes to the server once and is not kept.
import { html, useState } from "../lib/html.js";
import { login, logout } from "../lib/api.js";
import { loginWithKey } from "../lib/key.js";
import { Name, Panel, Problem } from "../lib/parts.js";

export function Login({ session, changed }) {
  const [error, setError] = useState();
  const [busy, setBusy] = useState(false);
  const submit = async (event) => {
    event.preventDefault();
    const form = new FormData(event.target);
    setBusy(true);
    setError(undefined);
    try {
      const { seed, file, ...typed } = Object.fromEntries(form);
      const key = file?.size > 0 ? await file.text() : seed;
      await (key ? loginWithKey(key, typed.domain) : login(typed));
      event.target.reset();
      await changed();
      // Somebody who followed a link to a page sees it once logged in.
      if (location.hash === "#/login") location.hash = "#/";
    } catch (e) {
      setError(e);
    }
    setBusy(false);
  };
  return html`<h1>Log in</h1>
    <p class="soft">Any user of the server can log in. A user of the system account sees all servers and all streams; a user of another account sees its streams and messages.
      You can log in as several users at once.</p>
    ${session.logins.length > 0 && html`<${Panel} title="Logged in">${session.logins.map((l) => html`<div class="row" key=${l.login}><span><${Name} of=${l.user || "anonymous"} /> in <${Name} of=${l.account} /></span>
      ${session.needs_login && html`<button type="button" class="right" aria-label="Log out ${l.user}" onClick=${() => logout(l.login).then(changed, setError)}>Log out</button>`}</div>`)}<//>`}
    ${session.notice && html`<p>${session.notice}</p>`}
    <${Panel}><form class="login" onSubmit=${submit}>
      <label>User <input name="user" autocomplete="username" autocapitalize="none" spellcheck=${false} /></label>
      <label>Password <input name="password" type="password" autocomplete="current-password" /></label>
      <details><summary>Use a token</summary><label>Token <input name="token" type="password" autocomplete="off" /></label></details>
      <details><summary>Use a key</summary>
        <p class="soft">The key stays in your browser.</p>
        <label>Credentials file <input name="file" type="file" /></label>
        <label>or seed <input name="seed" type="password" autocomplete="off" /></label></details>
      <details><summary>Use another JetStream domain</summary><label>Domain <input name="domain" autocapitalize="none" spellcheck=${false} /></label></details>
      <button type="submit" class="main" disabled=${busy}>Log in</button>
      <${Problem} error=${error} />
    </form><//>`;
}
