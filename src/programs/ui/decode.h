/* The routes that decode and compare values for the web UI (src/programs/decode). They do not contact the
 * cluster. Requests are JSON objects whose members are all optional; `key`, `value`, `old` and
 * `new` are base64. A malformed request gets the gateway's error response with code 3.
 *
 * POST /ui/decode  {key, value, show_secrets}
 *   -> {"kind": "text" | "json" | "kubernetes" | "protobuf" | "encrypted" | "binary",
 *       "text": string, "masked": bool, "truncated": bool}
 *
 * POST /ui/diff  {key, old, new, decode, show_secrets}
 *   -> {"kind": as above, "masked": bool, "truncated": bool, "note": string,
 *       "runs": [{"op": "equal" | "removed" | "added", "lines": [string, ...]}, ...]}
 *
 * The runs hold every line of both texts, in order and without the newline, so the browser chooses
 * how much context to show. No run is empty, and "removed" precedes "added". Lines of kind "text"
 * may contain CR and other control characters.
 *
 * `decode` defaults to true. With false, the stored text or its hex dump is compared, and nothing
 * is masked. `note` is empty, or a sentence to display about a difference that the runs do not
 * show, such as a final newline or a changed ciphertext. The values are identical if and only if
 * all runs are "equal" and `note` is empty.
 *
 * Threads: loop thread; the work runs on the codec pool. */
#ifndef UI_DECODE_H
#define UI_DECODE_H

struct http_request;
struct ui;

void ui_decode_serve(struct ui *ui, struct http_request *request);
void ui_diff_serve(struct ui *ui, struct http_request *request);

#endif
