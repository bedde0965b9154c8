// Subject transforms, as in the package protocol/subject.

const wildcardToken = /^(?:\$\+?(\d+)|\{\{\s*wildcard\s*\(\s*\+?(\d+)\s*\)\s*}})$/i;

// transformed returns { isMatch, subject } for a literal subject. subject is undefined if the
// destination has a function other than wildcard, which only the server computes.
export function transformed(literal, transform) {
  const tokens = literal.split("."), source = (transform?.src || ">").split("."), isOpen = source.at(-1) === ">";
  const hasLength = isOpen ? tokens.length >= source.length : tokens.length === source.length;
  const isMatch = Boolean(transform) && hasLength && source.every((token, i) => ["*", ">", tokens[i]].includes(token));
  if (!isMatch || !transform.dest) return { isMatch, subject: literal };
  const wildcards = tokens.filter((_, i) => source[i] === "*");
  const parts = transform.dest.split(".").map((token) => {
    const [, short, long] = token.match(wildcardToken) ?? [];
    if (short ?? long) return wildcards[(short ?? long) - 1];
    if (token === ">") return tokens.slice(source.length - 1).join(".");
    return token.startsWith("{{") && token.endsWith("}}") ? undefined : token;
  });
  return { isMatch, subject: parts.includes(undefined) ? undefined : parts.join(".") };
}
