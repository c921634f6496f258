package webhook

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

func TestMessages(t *testing.T) {
	now := time.Date(2031, 1, 2, 3, 10, 0, 0, time.UTC)
	a := cache.Alert{Name: "node_silent:n2", Rule: "NodeDown", Message: "<!channel> & co", Since: now.Add(-time.Minute), Active: true}
	from := origin{node: "n1", cluster: "prod", clusterID: "0a1b"}
	const labels = `"labels":{"alertname":"NodeDown","cache_alert":"node_silent","cluster":"prod","node":"n1","severity":"page","subject":"n2"}`
	const head, tail = `[FIRING] DistributedCache NodeDown on n2 in cluster prod (severity: page)\n`, `\nSince 2031-01-02T03:09:00Z, reported by n1`
	for format, want := range map[Format]string{
		Webhook:      labels,
		Alertmanager: `[{"annotations":{"summary":"<!channel> & co"},"endsAt":"2031-01-02T03:14:00Z",` + labels + `,"startsAt":"2031-01-02T03:09:00Z"}]`,
		Slack:        `{"mrkdwn":false,"text":"` + head + `&lt;!channel&gt; &amp; co` + tail + `"}`,
		DingTalk:     `"msgtype":"text","text":{"content":"` + head + `<!channel> & co` + tail + `"}}`,
	} {
		var got strings.Builder
		enc := json.NewEncoder(&got)
		enc.SetEscapeHTML(false)
		if err := enc.Encode(format.message(a, from, now)); err != nil || !strings.Contains(got.String(), want) {
			t.Errorf("%v: %v\n got  %s want %s", format, err, &got, want)
		}
	}
	a.Active = false
	if got, _ := json.Marshal(Alertmanager.message(a, from, now)); !bytes.Contains(got, []byte(`"endsAt":"2031-01-02T03:10:00Z"`)) {
		t.Errorf("resolved: %s", got)
	}
}

func TestEndpoints(t *testing.T) {
	for _, c := range []struct {
		to   Receiver
		want string
	}{
		{Receiver{URL: "http://am:9093", Format: Alertmanager}, "http://am:9093/api/v2/alerts"},
		{Receiver{URL: "http://am/prefix/api/v2/alerts", Format: Alertmanager}, "http://am/prefix/api/v2/alerts"},
		// printf '1700000000000\nSEC1' | openssl dgst -sha256 -hmac SEC1 -binary | base64
		{Receiver{URL: "http://d/send?access_token=t", Format: DingTalk, Secret: []byte("SEC1")}, "http://d/send?access_token=t&sign=ukR4%2BWoOOBTGaOauYqugxVrMSFyr92q4hPxJxuOkiio%3D&timestamp=1700000000000"},
	} {
		if got, err := c.to.endpoint(time.UnixMilli(1700000000000)); err != nil || got.String() != c.want {
			t.Errorf("%v, %v; want %s", got, err, c.want)
		}
	}
}

func TestSeverityMatchesThePrometheusRules(t *testing.T) {
	rules, err := os.ReadFile("../../../../examples/monitoring/prometheus-rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`severity: (\w+), cache_alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	if len(found) < 40 {
		t.Fatalf("found only %d rules", len(found))
	}
	for _, m := range found {
		if got := severity(m[2]); got != m[1] {
			t.Errorf("%s has severity %s, and %s in the rules", m[2], got, m[1])
		}
	}
}

func TestRejectionsAreLoggedWithTheirBody(t *testing.T) {
	for _, c := range []struct {
		format     Format
		status     int
		body, want string
	}{
		{Slack, 404, "no_service\nat /hook/secret-path?key=secret-key", "404 Not Found: no_service at /hook/...?key=..."},
		{DingTalk, 200, `{"errcode":310000,"errmsg":"keywords not in content"}`, "keywords not in content"},
		{Webhook, 200, `{"errcode":300001,"errmsg":"msgtype is null"}`, "msgtype is null"},
		{DingTalk, 200, "<html>Sign in</html>", "Sign in"},
		{DingTalk, 200, `{"errcode":0}`, ""},
		{Slack, 200, "ok", ""},
		{Slack, 200, `{"ok":false,"error":"channel_not_found"}`, "channel_not_found"},
		{Slack, 200, "invalid_payload", "invalid_payload"},
		{Slack, 200, `{"success":true}`, ""},
		{Webhook, 200, `{"code":19002,"msg":"params error"}`, "params error"},
		{Webhook, 200, `{"success":false}`, "success"},
		{Webhook, 200, `{"code":200,"status":["queued"]}`, ""},
		{Webhook, 200, "thanks", ""},
		{Alertmanager, 200, "<html>Sign in</html>", "Sign in"},
	} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		var log bytes.Buffer
		s := NewSender(Receiver{URL: URL(receiver.URL + "/hook/secret-path?key=secret-key"), Format: c.format}, "n1", slog.New(slog.NewTextHandler(&log, nil)))
		s.Alert(cache.Alert{Name: "a", Active: true})
		s.deliver(t.Context(), t.Context(), <-s.queue)
		receiver.Close()
		if rejected := c.want != ""; !strings.Contains(log.String(), c.want) || (log.Len() > 0) != rejected || (len(s.missed) > 0) != rejected {
			t.Errorf("%+v: %d to resend, log: %s", c, len(s.missed), &log)
		}
	}
}

// Alertmanager resolves an alert that is not refreshed.
func TestActiveAlertsAreRefreshed(t *testing.T) {
	posts := make(chan struct{}, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { posts <- struct{}{} }))
	defer receiver.Close()
	s := NewSender(Receiver{URL: URL(receiver.URL), Format: Alertmanager}, "n1", slog.New(slog.DiscardHandler))
	for _, step := range []struct {
		active bool
		total  int
	}{{true, 3}, {false, 4}} {
		s.Alert(cache.Alert{Name: "a", Active: step.active})
		s.deliver(t.Context(), t.Context(), <-s.queue)
		s.repeat(t.Context(), 0)
		s.repeat(t.Context(), 0)
		if len(posts) != step.total || s.repeatPause >= alertLifetime {
			t.Errorf("active=%v: %d posts, want %d; refreshed every %v", step.active, len(posts), step.total, s.repeatPause)
		}
	}
}
