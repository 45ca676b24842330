// Numbers and bytes as text. Offsets and values never pass through a floating-point number.

/** @param {number | bigint | string | null} value */
export const count = (value) => (value == null ? "–" : BigInt(value).toLocaleString("en"));

/** @param {number | null} value */
export const figure = (value) => (value == null ? "unknown" : count(value));

/** @param {number} value */
export const rate = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 });

/** @param {number | null} bytes */
export function size(bytes) {
  if (bytes == null) return "–";
  const step = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${rate(bytes / 1024 ** step)} ${["B", "KiB", "MiB", "GiB", "TiB"][step]}`;
}

/** @param {number | null} seconds */
export function duration(seconds) {
  if (seconds == null) return "unknown";
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

/** A time of RFC 3339 to the millisecond. @param {string | null} time */
export const shortTime = (time) => time?.slice(0, 23).replace("T", " ");

/** @typedef {{base64: string, size: number}} Bytes The first bytes of something, and its whole size. */

/** @param {Bytes} bytes */
export const bytesOf = ({ base64 }) => Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));

/** @param {Bytes} bytes */
export const isCut = (bytes) => atob(bytes.base64).length < bytes.size;

/** @param {Uint8Array | string} data */
export function base64Of(data) {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** The bytes as text, or null if they are not UTF-8. @param {Bytes} bytes */
export function textOf(bytes) {
  try {
    // The cut may be in the middle of a letter.
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytesOf(bytes), { stream: isCut(bytes) });
  } catch {
    return null;
  }
}

/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Control characters besides tabs and line ends, and the marks that turn the direction of text. */
const UNPRINTABLE = /(?!\t|\r?\n)[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;

/** Escapes what would be invisible, or would change the look of its neighbours. @param {string} text */
export const printable = (text) => text.replace(UNPRINTABLE, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);

/** The bytes of a number can be UTF-8 too, but texts lack the lowest control characters. @param {Bytes} bytes */
export const isBinary = (bytes) => textOf(bytes) == null || bytesOf(bytes).some((byte) => byte < 7);

/** Text, or hexadecimal digits if the bytes are no text. @param {Bytes} bytes */
export const readable = (bytes) =>
  (isBinary(bytes) ? `hex ${hex(bytesOf(bytes))}` : textOf(bytes)) + (isCut(bytes) ? "…" : "");

/** What fits into the cell of a table. @param {Bytes | null} bytes */
export function firstLine(bytes) {
  const start = bytes ? readable({ base64: bytes.base64.slice(0, 400), size: bytes.size }) : "";
  return start.replace(/\r?\n[^]+/, "…");
}

/** Lines of 16 bytes, each with its position and its ASCII letters. @param {Uint8Array} bytes */
export function hexDump(bytes) {
  const lines = [];
  for (let start = 0; start < bytes.length; start += 16) {
    const part = bytes.subarray(start, start + 16);
    const letters = String.fromCharCode(...part).replace(/[^ -~]/g, ".");
    lines.push(`${start.toString(16).padStart(6, "0")}  ${hex(part).padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

/**
 * Whether the text is a JSON object or array. If it is only the start of a value, its tokens decide.
 * @param {string} text
 * @param {boolean} isStart
 */
export function isJson(text, isStart) {
  if (!/^\s*[{[]/.test(text)) return false;
  if (isStart) {
    const structure = text.replace(/"(?:[^"\\]|\\.)*(?:"|\\?$)/g, "0").split(/[{}[\],:]/);
    const isValue = (part) => /^(-?\d[\d.eE+-]*|true|false|null|)$/.test(part.trim());
    return structure.slice(0, -1).every(isValue) && /^\S*$/.test(structure[structure.length - 1].trim());
  }
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Deeper levels of JSON get no more indentation, so that the text grows no faster than the value. */
const INDENTS_MAX = 24;

/** Indents JSON by its tokens. A parser would round large numbers. @param {string} text */
export function indented(text) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.max(0, Math.min(depth, INDENTS_MAX)))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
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
