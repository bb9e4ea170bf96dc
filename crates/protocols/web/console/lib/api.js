// Requests to the REST API of the peer that served the page.

const READ_TIMEOUT_MS = 15_000;

/** What the responses say about the server. */
export const server = { isDev: false };

/** An error of the API. Its status is 0 if no response arrived. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {Failure} failure
   */
  constructor(status, failure) {
    super(failure.what);
    this.status = status;
    this.failure = failure;
  }

  /** Whether its reason may pass. */
  get isUnavailable() {
    return this.status === 0 || this.status === 429 || this.status > 500;
  }

  /**
   * @param {unknown} error Anything that a request has thrown.
   * @param {string} remedy
   */
  static from(error, remedy = "") {
    if (error instanceof ApiError) return error;
    const isLate = error instanceof DOMException && error.name === "TimeoutError";
    const what = isLate ? `no answer came within ${READ_TIMEOUT_MS / 1000} seconds` : "the peer does not answer";
    return new ApiError(0, { code: "", what, place: null, remedy });
  }
}

/**
 * A name as a segment of a path. The tilde keeps the names `.` and `..` from being resolved.
 * @param {string} name
 */
export function segment(name) {
  return `~${encodeURIComponent(name)}`;
}

/**
 * @param {string} method
 * @param {string} path Below /api/v1.
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 */
async function request(method, path, body, signal) {
  const headers = body && { "Content-Type": "application/json" };
  const response = await fetch(`/api/v1${path}`, { method, headers, body: JSON.stringify(body), signal });
  server.isDev = response.headers.has("keystead-dev");
  if (response.ok) return response;
  if (response.status === 401) location.replace(`/login${location.hash}`);
  const answer = await response.json().catch(() => null);
  const other = { code: "", what: `the server answered with status ${response.status}`, place: null, remedy: null };
  throw new ApiError(response.status, answer?.error ?? other);
}

/**
 * Adds the time limit of a read.
 * @param {AbortSignal} signal
 */
export function limited(signal) {
  return AbortSignal.any([signal, AbortSignal.timeout(READ_TIMEOUT_MS)]);
}

/**
 * @template T
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {Record<string, string>} [query] Empty values other than `key` are left out.
 * @returns {Promise<T>}
 */
export async function get(path, signal, query = {}) {
  const given = new URLSearchParams(Object.entries(query).filter(([name, value]) => value || name === "key"));
  return (await request("GET", given.size ? `${path}?${given}` : path, undefined, limited(signal))).json();
}

/**
 * Sends a request that changes something.
 * @template T
 * @param {"POST" | "DELETE"} method
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<T>}
 */
export async function send(method, path, body = {}) {
  try {
    const response = await request(method, path, method === "POST" ? body : undefined);
    return await (response.status === 204 ? undefined : response.json());
  } catch (error) {
    throw ApiError.from(error, "the request may have taken effect; check before you repeat it");
  }
}

/**
 * Posts a request and yields the JSON lines of its response as they arrive.
 * @param {string} path
 * @param {object} body
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<SqlLine>}
 */
export async function* lines(path, body, signal) {
  const response = await request("POST", path, body, signal);
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const complete = (rest + value).split("\n");
    rest = complete.pop() ?? "";
    for (const line of complete) if (line) yield JSON.parse(line);
  }
}
