package cachectl

import (
	"fmt"
	"net/http"
	"testing"
)

func TestAlertsTest(t *testing.T) {
	for _, tc := range []struct {
		status   int
		response string
		code     int
		want     string
	}{
		{200, `{"node": "n1", "format": "slack", "receiver": "https://hooks.test/..."}`, exitOK, "n1 delivered a test alert to https://hooks.test/... (format slack)\n"},
		{502, `{"error": {"code": "webhook_failed", "message": "400: invalid_payload"}}`, exitNo, "cachectl: 400: invalid_payload\n"},
		{409, `{"error": {"code": "no_webhook", "message": "no receiver"}}`, exitNo, "no receiver"},
		{404, `{"error": {"code": "no_route", "message": "no route"}}`, exitFailed, "older version"},
	} {
		server := listening(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && r.URL.Path == "/api/monitoring/alerts/test" {
				http.Error(w, tc.response, tc.status)
				return
			}
			fmt.Fprint(w, "{}")
		})
		cachectl(t, "alerts", "--test", "--server", server).want(t, tc.code, tc.want)
	}
}

// A server behind a rejecting firewall takes the others for dead. They are believed, in whichever order the servers are named.
func TestDoctorPrefersTheServerThatReachesMore(t *testing.T) {
	cutOff := fakeServer(t, map[string]string{"/api/health": `{"reached": ["n3"], "problems": [{"name": "no_leader", "message": "2 of 3 nodes are down"},
		{"name": "node_silent", "node": "n1", "message": "n1 is unreachable"}, {"name": "slow_disk", "node": "n3", "message": "n3 is slow"}]}`})
	healthy := fakeServer(t, map[string]string{"/api/health": `{"ok": true, "reached": ["n1", "n2"], "problems": [{"name": "node_silent", "node": "n3", "message": "n3 is unreachable"}]}`})
	for _, servers := range []string{cutOff + "," + healthy, healthy + "," + cutOff} {
		cachectl(t, "doctor", "--server", servers).want(t, exitNo, "2 problems\n  n3 is unreachable\n  n3 is slow\n")
	}
}

func TestRepairsWithoutAQuorum(t *testing.T) {
	server := fakeServer(t, map[string]string{"/api/cluster/repairs": `{"moves": [], "steps": [], "unknown": "no quorum"}`})
	cachectl(t, "repairs", "--server", server).want(t, exitOK, "cannot tell which replicas have to move: no quorum")
}
