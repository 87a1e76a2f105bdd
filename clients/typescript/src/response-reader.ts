// Reads one HTTP/1.1 response (RFC 9112) from the bytes of a connection.

import { builtin, type Bytes } from "./node.js";

/** The same as in node:http. It also bounds a chunk's size line and each trailer. */
export const MAX_HEAD_BYTES = 16 << 10;
const STATUS_LINE = /^HTTP\/1\.([01]) ([1-9]\d\d)(?: |$)/;
const CONTENT_LENGTH = /^\d{1,15}$/;
const CHUNK_SIZE = /^[\da-f]{1,12}(?=[ \t;]|$)/i;
const ENDS_WITH_CHUNKED = /(?:^|,)\s*chunked$/i;
const CLOSE = /\bclose\b/i;

/** The part of a response that comes next. */
type Part = "head" | "body" | "chunk-size" | "chunk" | "chunk-end" | "trailer" | "body-until-close" | "end";

function malformed(what: string): Error {
  return Object.assign(new Error(`the response has an invalid ${what}`), { code: "HPE_INVALID_RESPONSE" });
}

export class ResponseReader {
  status = 0;
  /** By lower-case name. The values of a repeated header are joined with commas. */
  headers: Record<string, string | undefined> = {};
  readonly body: Bytes[] = [];
  /** Whether the connection can carry another request after this response. */
  reusable = false;
  #next: Part = "head";
  /** The bytes that the body or the current chunk still lacks. */
  #missing = 0;
  /** The start of a head or a line whose end has not arrived. */
  #partial: Bytes | undefined;
  #input!: Bytes;
  #at = 0;

  /** Reports whether the response is complete. It throws if the response is malformed, and keeps parts of bytes. */
  push(bytes: Bytes): boolean {
    this.#input = this.#partial ? (builtin("buffer")?.Buffer.concat([this.#partial, bytes]) as Bytes) : bytes;
    this.#partial = undefined;
    this.#at = 0;
    while (this.#at < this.#input.length) {
      if (this.#next === "end") {
        this.reusable = false; // the next request would take these bytes for its response
        break;
      }
      this.#advance();
    }
    return this.#next === "end";
  }

  /** Whether the end of the connection completes the response, instead of cutting it off. */
  get endsWithConnection(): boolean {
    return this.#next === "body-until-close";
  }

  #advance(): void {
    if (this.#next === "body" || this.#next === "chunk" || this.#next === "body-until-close") {
      this.#readData();
      return;
    }
    const text = this.#readUntil(this.#next === "head" ? "\r\n\r\n" : "\r\n");
    if (text === undefined) return;
    switch (this.#next) {
      case "head":
        this.#parseHead(text);
        break;
      case "chunk-size":
        this.#parseChunkSize(text);
        break;
      case "chunk-end":
        if (text !== "") throw malformed("chunk");
        this.#next = "chunk-size";
        break;
      case "trailer":
        if (text === "") this.#next = "end";
        break;
    }
  }

  #readData(): void {
    const length = Math.min(this.#missing, this.#input.length - this.#at);
    this.body.push(this.#input.subarray(this.#at, this.#at + length));
    this.#at += length;
    this.#missing -= length;
    if (this.#missing === 0) this.#next = this.#next === "chunk" ? "chunk-end" : "end";
  }

  /** Returns the text before the delimiter. If that has not arrived, it keeps the rest of the input. */
  #readUntil(delimiter: string): string | undefined {
    const start = this.#at;
    const found = this.#input.indexOf(delimiter, start, "latin1");
    const end = found < 0 ? this.#input.length : found;
    if (end - start > MAX_HEAD_BYTES) throw malformed("header size");
    if (found >= 0) {
      this.#at = end + delimiter.length;
      return this.#input.toString("latin1", start, end);
    }
    // Another protocol's greeting may never contain the delimiter.
    const prefix = this.#input.toString("latin1", start, start + "HTTP/".length);
    if (this.#next === "head" && !"HTTP/".startsWith(prefix)) throw malformed("status line");
    this.#partial = this.#input.subarray(start, end);
    this.#at = end;
    return undefined;
  }

  #parseHead(head: string): void {
    const lines = head.split("\r\n");
    const statusLine = STATUS_LINE.exec(lines[0] as string);
    if (!statusLine) throw malformed("status line");
    this.status = Number(statusLine[2]);
    if (this.status < 200) return; // the final response follows

    const headers = this.headers;
    for (let i = 1; i < lines.length; i++) {
      const line = lines[i] as string;
      const colon = line.indexOf(":");
      if (colon < 1) throw malformed("header");
      const name = line.slice(0, colon).toLowerCase();
      const value = line.slice(colon + 1).trim();
      headers[name] = Object.hasOwn(headers, name) ? `${headers[name]}, ${value}` : value;
    }
    const isHTTP11 = statusLine[1] === "1";
    this.reusable = isHTTP11 && !CLOSE.test(headers.connection ?? "");
    this.#next = this.#firstPartOfBody();
  }

  #firstPartOfBody(): Part {
    if (this.status === 204 || this.status === 304) return "end";
    const length = this.headers["content-length"];
    const encoding = this.headers["transfer-encoding"];
    if (length !== undefined) {
      if (encoding !== undefined || !CONTENT_LENGTH.test(length)) throw malformed("Content-Length");
      this.#missing = Number(length);
      return this.#missing === 0 ? "end" : "body";
    }
    if (ENDS_WITH_CHUNKED.test(encoding ?? "")) return "chunk-size";
    this.reusable = false;
    this.#missing = Infinity;
    return "body-until-close";
  }

  #parseChunkSize(line: string): void {
    const digits = CHUNK_SIZE.exec(line);
    if (!digits) throw malformed("chunk size");
    this.#missing = parseInt(digits[0], 16);
    this.#next = this.#missing === 0 ? "trailer" : "chunk";
  }
}
