package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// maxResponseBytes is how much of a response is read, and maxQuoted how many characters of it an error quotes.
	maxResponseBytes = 64 << 10
	maxQuoted        = 500
	// minSecretBytes is the length from which a part of the URL is treated as a secret.
	minSecretBytes = 6
)

// rejection is a response with which a receiver refused an alert.
type rejection struct {
	status, body string
	retryAfter   time.Duration // 0 if the receiver gave no advice
}

func (r *rejection) Error() string {
	return fmt.Sprintf("the receiver rejected the alert: %s: %s", r.status, r.body)
}

// send posts an alert once. again says whether a retry may help.
func (s *Sender) send(ctx context.Context, a cache.Alert) (again bool, err error) {
	now := time.Now()
	body, err := json.Marshal(s.to.Format.message(a, s.origin(), now))
	if err != nil {
		return false, err
	}
	endpoint, err := s.to.endpoint(now)
	if err != nil {
		return false, withoutAddress(err)
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint.String(), bytes.NewReader(body))
	if err != nil {
		return false, withoutAddress(err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := s.http.Do(r)
	if err != nil {
		return true, withoutAddress(err)
	}
	defer resp.Body.Close()
	reply, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)) // judged as far as it arrived
	accepted, again := s.to.Format.judge(resp.StatusCode, reply)
	if accepted {
		s.announce(a)
		return false, nil
	}
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16)
	return again, &rejection{resp.Status, quote(reply, endpoint), time.Duration(seconds) * time.Second}
}

// judge reports whether a response accepts an alert and, if not, whether a retry may help.
// DingTalk reports errors with status 200 and an errcode. That counts in every format, since the
// usual mistake is to send it the default one.
func (f Format) judge(status int, body []byte) (accepted, again bool) {
	if status/100 != 2 {
		return false, status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
	}
	var reply struct {
		Code *int `json:"errcode"`
	}
	if json.Unmarshal(body, &reply) != nil || reply.Code == nil {
		return f != DingTalk && !f.reportsFailure(body), false
	}
	return *reply.Code == 0, slices.Contains([]int{-1, 130101, 410100}, *reply.Code) // busy, or rate limited
}

// reportsFailure recognizes a rejection in the body of a successful response: the usual JSON fields, an error text in
// place of Slack's "ok", or the page of a proxy in place of Alertmanager's empty response.
func (f Format) reportsFailure(body []byte) bool {
	var reply map[string]any
	if json.Unmarshal(body, &reply) == nil {
		code, _ := reply["code"].(float64) // 0, 1 and 200 commonly mean success
		return reply["ok"] == false || reply["success"] == false || reply["status"] == "error" ||
			code >= http.StatusBadRequest && reply["msg"] != "success"
	}
	text := strings.TrimSpace(string(body))
	if f == Slack {
		return text != "" && !strings.EqualFold(text, "ok") && !json.Valid(body)
	}
	return f == Alertmanager && strings.HasPrefix(text, "<")
}

// quote returns the start of a response body on one line. Error pages often repeat the URL, so
// its secrets are removed.
func quote(body []byte, u *url.URL) string {
	text := string(body)
	secrets := strings.FieldsFunc(u.EscapedPath()+"/"+u.Path, func(r rune) bool { return r == '/' })
	for _, values := range u.Query() {
		for _, v := range values {
			secrets = append(secrets, v, url.QueryEscape(v))
		}
	}
	for _, secret := range secrets {
		if len(secret) >= minSecretBytes && secret != "alerts" {
			text = strings.ReplaceAll(text, secret, "...")
		}
	}
	return fmt.Sprintf("%.*s", maxQuoted, strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "))
}

// withoutAddress takes the address out of an error: it may have a secret in it.
func withoutAddress(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
