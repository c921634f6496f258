package webhook

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/alertkind"
)

// Format is the message format that a receiver expects.
type Format int

// The supported formats.
const (
	// Webhook is what Alertmanager sends to its webhook receivers (version 4).
	Webhook Format = iota
	// Alertmanager is what Alertmanager itself accepts (API v2).
	Alertmanager
	// Slack is the message of a Slack incoming webhook.
	Slack
	// DingTalk is the text message of a DingTalk custom robot.
	DingTalk
)

func formatNames() []string { return []string{"webhook", "alertmanager", "slack", "dingtalk"} }

// String returns the name that ParseFormat reads.
func (f Format) String() string { return formatNames()[f] }

// ParseFormat returns the format with the given name. The empty name is Webhook.
func ParseFormat(name string) (Format, error) {
	i := slices.Index(formatNames(), cmp.Or(name, "webhook"))
	if i < 0 {
		return 0, errors.New("expected webhook, alertmanager, slack or dingtalk")
	}
	return Format(i), nil
}

// spacing is the pause between messages that keeps one sender within the receiver's rate limit:
// one a second for Slack, 20 a minute for DingTalk.
func (f Format) spacing() time.Duration {
	return map[Format]time.Duration{Slack: time.Second, DingTalk: 3 * time.Second}[f]
}

func (f Format) isChat() bool { return f == Slack || f == DingTalk }

// Receiver says where and how alerts are delivered.
type Receiver struct {
	URL    URL
	Format Format
	Secret []byte // signs the requests to a DingTalk robot; may be empty
	// Cluster is the name by which the receiver knows the cluster. It may be empty.
	Cluster string
}

// origin is where an alert comes from.
type origin struct {
	node      string
	cluster   string // may be empty
	clusterID string // empty until the node has opened, so it is never a label
}

// endpoint returns the URL of a request that is sent at now.
func (r Receiver) endpoint(now time.Time) (*url.URL, error) {
	u, err := url.Parse(string(r.URL))
	if err != nil {
		return nil, err
	}
	if r.Format == Alertmanager && strings.Trim(u.Path, "/") == "" {
		u.Path = "/api/v2/alerts"
	}
	if r.Format == DingTalk && len(r.Secret) > 0 {
		millis, query := strconv.FormatInt(now.UnixMilli(), 10), u.Query()
		mac := hmac.New(sha256.New, r.Secret)
		mac.Write([]byte(millis + "\n" + string(r.Secret)))
		query.Set("timestamp", millis)
		query.Set("sign", base64.StdEncoding.EncodeToString(mac.Sum(nil)))
		u.RawQuery = query.Encode()
	}
	return u, nil
}

// severity returns the label that examples/monitoring/prometheus-rules.yml gives the same condition.
func severity(condition string) string {
	if alertkind.Of(condition).Pages {
		return "page"
	}
	return "ticket"
}

// labelsOf returns the labels of an alert, named as Prometheus would name them.
func labelsOf(a cache.Alert, from origin) map[string]string {
	name, subject, found := strings.Cut(a.Name, ":")
	labels := map[string]string{"alertname": cmp.Or(a.Rule, name), "cache_alert": name, "node": from.node, "severity": severity(name)}
	if found {
		labels["subject"] = subject // the node or shard that it is about
	}
	if from.cluster != "" {
		labels["cluster"] = from.cluster
	}
	return labels
}

func statusOf(a cache.Alert) string {
	if a.Active {
		return "firing"
	}
	return "resolved"
}

// message returns the request body for an alert that is sent at now.
func (f Format) message(a cache.Alert, from origin, now time.Time) any {
	switch f {
	case Alertmanager:
		return alertmanagerMessage(a, from, now)
	case Slack: // unescaped, a key such as <!channel> in the text would notify everyone
		escaped := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(chatText(a, from))
		return map[string]any{"text": escaped, "mrkdwn": false}
	case DingTalk:
		return map[string]any{"msgUuid": messageID(a, from), "msgtype": "text", "text": map[string]string{"content": chatText(a, from)}}
	}
	return webhookMessage(a, from, now)
}

// chatText always contains "DistributedCache", which a DingTalk robot can use as its keyword.
func chatText(a cache.Alert, from origin) string {
	labels := labelsOf(a, from)
	headline := labels["alertname"]
	switch condition, subject := labels["cache_alert"], labels["subject"]; {
	case condition == "node_silent", condition == "replica_behind":
		headline += " on " + subject
	case condition == "link_down", condition == "link_mtu":
		headline += " from " + from.node + " to " + subject
	case subject != "":
		headline += " (" + subject + ") on " + from.node
	case !alertkind.Of(a.Name).Shared:
		headline += " on " + from.node
	}
	if cluster := cmp.Or(from.cluster, from.clusterID); cluster != "" {
		headline += " in cluster " + cluster
	}
	return fmt.Sprintf("[%s] DistributedCache %s (severity: %s)\n%s\nSince %s, reported by %s",
		strings.ToUpper(statusOf(a)), headline, labels["severity"], a.Message, a.Since.UTC().Format(time.RFC3339), from.node)
}

// messageID is the same for each try at a message, so that DingTalk shows it once even if a response is lost.
func messageID(a cache.Alert, from origin) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, from.node, a.Name, a.Since.UnixNano(), a.Active, a.Message)))
}

// alertmanagerMessage has no status: Alertmanager resolves an alert when its endsAt has passed.
func alertmanagerMessage(a cache.Alert, from origin, now time.Time) any {
	starts, ends := a.Since, now
	if starts.After(now) { // the clock was set back; Alertmanager rejects an end before the start
		starts = now
	}
	if a.Active {
		ends = now.Add(alertLifetime)
	}
	return []map[string]any{{
		"labels": labelsOf(a, from), "annotations": map[string]string{"summary": a.Message}, "startsAt": starts.UTC(), "endsAt": ends.UTC(),
	}}
}

func webhookMessage(a cache.Alert, from origin, now time.Time) any {
	status, ends := statusOf(a), time.Time{} // zero while it is active
	if !a.Active {
		ends = now.UTC()
	}
	labels, notes := labelsOf(a, from), map[string]string{"summary": a.Message}
	return map[string]any{
		"version": "4", "groupKey": fmt.Sprintf("{}:{alertname=%q, node=%q}", a.Name, from.node), "truncatedAlerts": 0, "status": status,
		"receiver": "webhook", "groupLabels": map[string]string{"alertname": labels["alertname"]}, "commonLabels": labels, "commonAnnotations": notes,
		"externalURL": "",
		"alerts": []map[string]any{{
			"status": status, "labels": labels, "annotations": notes, "startsAt": a.Since.UTC(), "endsAt": ends,
			"generatorURL": "", "fingerprint": from.node + "/" + a.Name,
		}},
	}
}
