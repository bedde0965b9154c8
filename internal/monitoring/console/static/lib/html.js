// Pages are functions that return html`…`. Whatever stands in ${…} becomes text or an attribute,
// never markup.
import { h, render, Fragment } from "../vendor/preact.js";
import htm from "../vendor/htm.js";

export const html = htm.bind(h);
export { render, Fragment };
export { useState, useEffect, useErrorBoundary, useLayoutEffect, useMemo, useRef } from "../vendor/hooks.js";
