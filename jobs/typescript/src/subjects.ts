import { checkOption } from "./options.js";

/** Escapes a text as in URLs, so that it is one token of a subject and no wildcard. */
export function token(text: string): string {
  if (typeof text === "string" && /^[\w-]*$/.test(text)) return text;
  const escape = (c: string) => "%" + c.charCodeAt(0).toString(16).toUpperCase();
  return encodeURIComponent(text).replace(/[.!~*'()]/g, escape);
}

/** Returns the text of a token. Another program may have published it without escaping. */
export function textOf(token: string): string {
  try {
    return token.includes("%") ? decodeURIComponent(token) : token;
  } catch {
    return token;
  }
}

/** Says whether a token has only characters that token writes. */
export const isEscaped = (token: string) => /^[\w%-]*$/.test(token);

/** Returns the end of the subject of a tenant's kind. */
export function tokensOf(tenant: string | undefined, name: string): string {
  checkOption("tenant", tenant, "text");
  if (typeof name === "object") throw new TypeError("the kind or the name comes first, as a text");
  return `.${token(tenant || "default")}.${token(name)}`;
}

/** Returns the tokens of a subject after a prefix. The last has all that remains. */
export function split(subject: string, prefix: string): [string, string, string] {
  if (!subject.startsWith(prefix) || subject[prefix.length] !== ".") return ["", "", ""];
  const tenantEnd = tokenEnd(subject, prefix.length + 1);
  const kindEnd = tokenEnd(subject, tenantEnd + 1);
  const tenant = subject.slice(prefix.length + 1, tenantEnd);
  return [tenant, subject.slice(tenantEnd + 1, kindEnd), subject.slice(kindEnd + 1)];
}

function tokenEnd(subject: string, start: number): number {
  const dot = subject.indexOf(".", start);
  return dot < 0 ? subject.length : dot;
}

/** Says whether a filter matches all subjects that another one matches. */
export function covers(filter: string, other: string): boolean {
  const [own, others] = [filter.split("."), other.split(".")];
  for (const [i, token] of own.entries()) {
    if (i === others.length) return false;
    if (token === ">") return true;
    if (others[i] === ">" || (token !== "*" && token !== others[i])) return false;
  }
  return own.length === others.length;
}

// This is well below the length of a line at which a server closes the connection.
const maxSubject = 2000;

export function checkSubject(subject: string): void {
  const mayBeLong = subject.length * 3 > maxSubject;
  if (mayBeLong && new TextEncoder().encode(subject).length > maxSubject) {
    const start = subject.slice(0, 40);
    throw new Error(
      `the subject ${start}... has over ${maxSubject} bytes: use a shorter key or name`,
    );
  }
  if (/(^|\.)[*>]?(\.|$)|[ \t\r\n]/.test(subject)) {
    throw new Error(`the subject "${subject}" has an empty name, a wildcard or a space`);
  }
}
