package server

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/distributedcache/cache"
)

// writeJSON sends v. An error means that the client went away.
func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	encodeJSON(w, v)
}

// writeSizedJSON is writeJSON with a Content-Length, so that the response is complete before the handler returns.
func writeSizedJSON(w http.ResponseWriter, status int, v any) {
	var body bytes.Buffer
	encodeJSON(&body, v)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(status)
	_, _ = body.WriteTo(w)
}

func encodeJSON(w io.Writer, v any) {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
}

// readBody reads at most limit bytes of a body.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, refusedf(cache.ErrTooLarge, "the request body has %d bytes; the limit is %d", r.ContentLength, limit)
	}
	data, err := readReserving(w, r, limit+1)
	if errors.Is(err, cache.ErrOverloaded) || errors.Is(err, cache.ErrTooLarge) {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, refusedf(cache.ErrTooLarge, "the request body exceeds %d bytes", limit)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		w.Header().Set("Connection", "close")
		return nil, httpErrorf(http.StatusRequestTimeout, "slow_body", "timed out reading the request body")
	}
	if err != nil {
		return nil, invalidf("cannot read the request body: %v", err)
	}
	arrived(w)
	return data, nil
}

// readReserving reads up to limit bytes of a body, once there is memory for them.
func readReserving(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	const usualBytes = 32 << 10
	copies := jsonCopies
	if r.Pattern == keyPattern {
		copies = 1
	}
	x := w.(*meteredWriter)
	sizes := []int64{r.ContentLength}
	if r.ContentLength < 0 { // only a body that turns out to be large counts as the largest
		sizes = []int64{min(usualBytes, limit), limit}
	}
	var body bytes.Buffer
	for i, size := range sizes {
		mayGrow := i+1 < len(sizes)
		if err := x.reserveBody(r, copies*int(size), mayGrow); err != nil {
			return nil, err
		}
		more := size - int64(body.Len())
		body.Grow(int(max(r.ContentLength, 0)) + bytes.MinRead)
		n, err := body.ReadFrom(io.LimitReader(meteredBody{r.Body, x.account}, more))
		if err != nil {
			return nil, err
		}
		if n < more {
			break
		}
	}
	return body.Bytes(), x.reserveBody(r, copies*body.Len(), false) // no more than it has
}

// maxDiscarded is how many bytes of a refused body are read: eight times the largest batch. A client that sends
// more than that may see its connection reset instead of the answer.
const maxDiscarded = 64 << 20

// refuse sends an error response and drains the request body. Most clients send the whole body before
// they read the response, and would see a reset connection instead of the error. The read timeout of
// the connection bounds the time.
func (s *server) refuse(w http.ResponseWriter, r *http.Request, err error) {
	if r.Header.Get("Expect") == "" {
		_, _ = io.CopyN(io.Discard, r.Body, maxDiscarded)
		s.writeError(w, r, err)
		return
	}
	// Reading first would ask a waiting client for its body. But it may be sending already: after our
	// "100 Continue", or because it stopped waiting. So respond first, then drain until it closes.
	s.writeError(w, r, err)
	if http.NewResponseController(w).Flush() != nil {
		return
	}
	if _, err := io.CopyN(io.Discard, r.Body, maxDiscarded); errors.Is(err, http.ErrBodyReadAfterClose) {
		drainConnection(w)
	}
}

// drainTime bounds how long a refused client may go on sending after net/http has closed its body.
const drainTime = 5 * time.Second

// drainConnection discards input until the client closes. A response without "100 Continue" closes the body.
func drainConnection(w http.ResponseWriter) {
	conn, input, err := http.NewResponseController(w).Hijack()
	if err != nil { // HTTP/2 resets only the stream
		return
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(drainTime))
	_, _ = io.CopyN(io.Discard, input, maxDiscarded)
}

// arrived lifts the read timeout of the connection once a request has been read: when
// it fires later, net/http takes the client for gone and cancels the work.
func arrived(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // without a connection there is none
}

// orBody returns the first fault of the parameters, or refuses a body where the route has no use for one. An empty object says
// nothing either, and many clients send one.
func (q *query) orBody(w http.ResponseWriter, r *http.Request) error {
	if q.err != nil || r.ContentLength == 0 {
		return q.err
	}
	body, err := readBody(w, r, 64)
	if errors.Is(err, cache.ErrTooLarge) || err == nil && !slices.Contains([]string{"", "{}"}, string(bytes.TrimSpace(body))) {
		return invalidf("this route does not accept a request body")
	}
	return err
}

// decodeValue returns the bytes of a value in a request.
func decodeValue(s string, encoded bool) ([]byte, error) {
	if !encoded {
		return []byte(s), nil
	}
	value, err := base64.StdEncoding.Strict().DecodeString(s)
	if err != nil {
		return nil, invalidf("value: %v", err)
	}
	return value, nil
}

// itemJSON is an item in an answer. A missing key has version 0 and no value.
type itemJSON struct {
	Key string `json:"key"` // "primary:secondary", escaped as Key.String does
	keyParts
	Value     *string `json:"value,omitempty"`
	Encoding  string  `json:"encoding,omitempty"` // "base64", or absent for plain text
	Version   uint64  `json:"version"`
	ExpiresAt string  `json:"expires_at,omitempty"`
}

// newItemJSON returns the JSON of item. Values that JSON cannot carry as text
// are base64 even if the client did not ask for it.
func newItemJSON(item cache.Item, encoded, keysOnly bool) itemJSON {
	out := itemJSON{Key: item.Key.String(), keyParts: partsOf(item.Key), Version: uint64(item.Version), ExpiresAt: expiry(item)}
	if keysOnly || !item.Exists() {
		return out
	}
	value := string(item.Value)
	if encoded || !utf8.ValidString(value) {
		value = base64.StdEncoding.EncodeToString(item.Value)
		out.Encoding = "base64"
	}
	out.Value = &value
	return out
}
