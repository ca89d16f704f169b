// Bytes as what they are: text, JSON, gzip, or none of them.

/** JSON that is nested deeper stays on one line, because its indentation would grow with the square of the depth. */
const DEPTH_MAX = 32;

/** The text that these bytes are, or `null`. `cut`: more bytes follow, and a character may be cut in two. */
export function textOf(bytes, cut = false) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream: cut });
    // Some control characters are in texts; a zero byte and the like are not.
    return /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** A text as a browser edits it, which knows one kind of line end. `null` for what it could not give back. */
export function linesOf(text) {
  if (text === null) return null;
  const crlf = text.includes('\r\n');
  const lines = text.replaceAll('\r\n', '\n');
  if (lines.includes('\r') || (crlf && lines.replaceAll('\n', '\r\n') !== text)) return null;
  return { text: lines, crlf };
}

export const isGzip = (bytes) => bytes[0] === 0x1f && bytes[1] === 0x8b;

const through = (bytes, stream) => new Blob([bytes]).stream().pipeThrough(stream);

/** What was packed, at most so many bytes of it; `null` for what only claims to be gzip. */
export async function unpack(bytes, max = 16e6) {
  const parts = [];
  let length = 0;
  try {
    const reader = through(bytes, new DecompressionStream('gzip')).getReader();
    for (;;) {
      const { value, done } = await reader.read();
      if (done) break;
      parts.push(value);
      length += value.length;
      if (length > max) return null;
    }
  } catch {
    return null;
  }
  return new Response(new Blob(parts)).bytes();
}

export const pack = (bytes) => new Response(through(bytes, new CompressionStream('gzip'))).bytes();

/** Why this is no JSON; `null`: it is. */
export function jsonError(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message.replace(/^JSON\.parse: /, '');
  }
}

/**
 * The tokens of a JSON text with its lines broken anew: [class, text]. Numbers stay as they are written: many have more digits than the
 * page's own numbers.
 */
export function jsonTokens(text) {
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) || [];
  const out = [];
  let depth = 0;
  // `level` is that of the array or object in which the line breaks.
  const line = (level = depth) => level <= DEPTH_MAX && out.push(['', '\n' + '  '.repeat(depth)]);
  tokens.forEach((token, i) => {
    const next = tokens[i + 1];
    if (token === '{' || token === '[') {
      out.push(['', token]);
      depth++;
      if (next !== '}' && next !== ']') line();
    } else if (token === '}' || token === ']') {
      depth--;
      if (!['{', '['].includes(tokens[i - 1])) line(depth + 1);
      out.push(['', token]);
    } else if (token === ',') {
      out.push(['', ',']);
      line();
    } else if (token === ':') {
      out.push(['', ': ']);
    } else {
      out.push([token[0] !== '"' ? 'n' : next === ':' ? 'k' : 's', token]);
    }
  });
  return out;
}

export const printable = (bytes) => Array.from(bytes, (byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·')).join('');
