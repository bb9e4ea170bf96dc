// Numbers, times and untrusted text, as people read them.

/** Characters that are invisible, or that reorder the text around them. */
export const HIDDEN = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/gu;

const EXACT = new Intl.NumberFormat("en");
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** @param {string} character */
export function codePoint(character) {
  return `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
}

/**
 * Spells out hidden characters other than line feeds and tabs.
 * @param {string} text
 */
export function printable(text) {
  return text.replace(HIDDEN, (found) => (found === "\n" || found === "\t" ? found : `<${codePoint(found)}>`));
}

/** @param {number} number */
export function count(number) {
  // A counter beyond 2^53 was rounded when its JSON was parsed.
  return (Math.abs(number) > Number.MAX_SAFE_INTEGER ? "≈" : "") + EXACT.format(number);
}

/**
 * @param {number} number
 * @param {string} noun
 * @param {string} plural
 */
export function counted(number, noun, plural = `${noun}s`) {
  return `${count(number)} ${number === 1 ? noun : plural}`;
}

/** @param {number} perSecond */
export function rate(perSecond) {
  return `${COMPACT.format(perSecond < 10 ? Math.round(perSecond * 10) / 10 : Math.round(perSecond))}/s`;
}

/** @param {number} share From 0 to 1. */
export function percent(share) {
  return `${Math.round(share * 100)} %`;
}

/** @param {number} size */
export function bytes(size) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(size, 1)) / 10));
  return `${SHORT.format(size / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} ms */
export function timeUnit(ms) {
  /** @type {[number, string][]} */
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];
  const [size, name] = units.find(([size]) => ms >= size) ?? [1, "ms"];
  return { size, name };
}

/** @param {number} ms */
export function fineDuration(ms) {
  const { size, name } = timeUnit(ms);
  return `${SHORT.format(ms / size)} ${name}`;
}

/**
 * From a minute on, in whole units.
 * @param {number} ms
 */
export function duration(ms) {
  const { size } = timeUnit(ms);
  return fineDuration(size > 1000 ? ms - (ms % size) : ms);
}

/** @param {number} ms Since the Unix epoch. */
export function clock(ms) {
  return new Date(ms).toLocaleTimeString("en-GB");
}

/** @param {number} ms Since the Unix epoch. */
export function timestamp(ms) {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? `${ms} ms` : date.toISOString().replace("T", " ").replace(/\.\d+Z$/, " UTC");
}

/**
 * Starts a message of the server with a capital and ends it with a full stop.
 * @param {string} text
 */
export function sentence(text) {
  // A first word that is not plain letters is a name, such as n2, whose case matters.
  return text.replace(/^[a-z](?=[a-z]*[ ,:])/, (first) => first.toUpperCase()).replace(/[^.?]$/, "$&.");
}

/**
 * Indents compact JSON without parsing it, which would round 64-bit numbers. Other text is returned as it is.
 * @param {string} text
 */
export function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 32))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") {
      depth += 1;
      return token + line();
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return line() + token;
    }
    return { ",": `,${line()}`, ":": ": " }[token] ?? token.trim();
  });
}
