// Payloads and headers of messages as text.
import { visible } from "./text.js";

export const decode = (base64) => Uint8Array.from(atob(base64 ?? ""), (c) => c.charCodeAt(0));

export function encode(data) {
  let text = "";
  for (let i = 0; i < data.length; i += 8192) text += String.fromCharCode(...data.subarray(i, i + 8192));
  return btoa(text);
}

// asText is undefined for what is not UTF-8. A payload that is cut may end within a character.
export function asText(data, cut) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data, { stream: cut });
  } catch {
    return undefined;
  }
}

// inLines breaks the lines of a JSON document and leaves everything else of it as it was written,
// large numbers above all.
export function inLines(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  if (!/^\s*[[{]/.test(text)) return text;
  let out = "", depth = 0;
  const line = () => "\n" + "  ".repeat(depth);
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[^\s"{}[\],:]+|[{}[\],:]/g)) {
    if (token === "{" || token === "[") {
      depth++;
      out += token + line();
    } else if (token === "}" || token === "]") {
      depth--;
      out = /[{[]\s*$/.test(out) ? out.trimEnd() + token : out + line() + token;
    } else {
      out += token === "," ? "," + line() : token === ":" ? ": " : token;
    }
  }
  return out;
}

export function hex(data) {
  const lines = [];
  for (let i = 0; i < data.length; i += 16) {
    const row = Array.from(data.slice(i, i + 16));
    const letters = row.map((b) => b >= 32 && b < 127 ? String.fromCharCode(b) : ".").join("");
    lines.push(`${i.toString(16).padStart(4, "0")}  ${row.map((b) => b.toString(16).padStart(2, "0")).join(" ").padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

// headersOf reads the lines below the version of a header block, as [name, value].
export function headersOf(hdrs) {
  return new TextDecoder().decode(decode(hdrs)).split("\r\n").slice(1).filter(Boolean).map((line) => {
    const colon = line.indexOf(":");
    return [visible(line.slice(0, colon)), line.slice(colon + 1).trim()];
  });
}

// unescaped returns headers with the original text of those values that the server has escaped.
export function unescaped(headers) {
  const encodings = new Set(headers.filter(([name, value]) => /^Weir-.*-Encoding$/.test(name) && value === "percent").map(([name]) => name));
  const text = (run) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(Uint8Array.from(run.slice(1).split("%"), (digits) => parseInt(digits, 16)));
  return headers.filter(([name]) => !encodings.has(name))
    .map(([name, value]) => [name, encodings.has(`${name}-Encoding`) ? value.replace(/(%[0-9A-F]{2})+/g, text) : value]);
}
