// Calls to /api/v1.

export class ApiError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Not a cookie: browsers send cookies to every port of a host. */
export const TOKEN = "thalweg.token";

/**
 * @template {keyof Routes} R
 * @param {R} route @param {Record<string, string>} [query] @param {AbortSignal} [signal]
 * @returns {Promise<Reply<Routes[R]>>}
 */
export function get(route, query, signal) {
  return send(`${route}?${new URLSearchParams(query)}`, { signal });
}

/**
 * @template {keyof Routes} R
 * @param {R} route @param {Values} body @param {AbortSignal} [signal]
 * @returns {Promise<Reply<Routes[R]>>}
 */
export function post(route, body, signal) {
  return send(route, { method: "POST", body: JSON.stringify(body), signal });
}

/** @param {string} path @param {RequestInit} request */
async function send(path, request) {
  const headers = new Headers({ "Content-Type": "application/json" });
  const token = localStorage.getItem(TOKEN);
  if (token) headers.set("Authorization", `Bearer ${token}`);
  const signal = AbortSignal.any([AbortSignal.timeout(45_000), ...(request.signal ? [request.signal] : [])]);
  const response = await fetch(`api/v1/${path}`, { ...request, headers, signal }).catch(() => {
    throw new ApiError(0, "This node does not respond. Check that it runs, or open the console of another node.");
  });
  const isJson = response.headers.get("Content-Type") === "application/json";
  const body = isJson ? parse(await response.text()) : { error: `Unexpected response: HTTP ${response.status}` };
  if (response.ok && isJson) return body;
  if (response.status === 401 && path !== "login") dispatchEvent(new Event("session-ended"));
  throw new ApiError(response.status, body.error);
}

/** As JSON.parse, but keeps 64-bit integers exact. @param {string} text */
function parse(text) {
  if (!/[:,[]-?\d{16}/.test(text)) return JSON.parse(text);
  const marked = text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `{"$int64":"${token}"}` : token,
  );
  return JSON.parse(marked, (_, value) => (typeof value?.$int64 === "string" ? BigInt(value.$int64) : value));
}
