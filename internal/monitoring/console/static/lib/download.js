// Links that save a file. A browser hardly shows why a download has failed, so the page tries first.
import { html } from "./html.js";
import { tryDownload } from "./api.js";
import { announce } from "./outcome.js";

export function Download({ href, children }) {
  const save = async (event) => {
    event.preventDefault();
    try {
      await tryDownload(href);
      Object.assign(document.createElement("a"), { href, download: "" }).click();
    } catch (error) {
      announce(new Error(`The download has failed. ${error.message}`));
    }
  };
  return html`<a href=${href} download title="Download" onClick=${save}>${children}</a>`;
}
