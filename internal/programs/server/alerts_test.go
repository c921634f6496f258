package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache"
)

func TestTestAlert(t *testing.T) {
	wantError(t, newAPI(t, nil).do("POST", "/api/monitoring/alerts/test", ""), 409, "no_webhook", "")

	var reply atomic.Value
	robot := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), "TestAlert") || !r.URL.Query().Has("sign") {
			t.Errorf("the robot got %s at %s", body, r.URL)
		}
		w.Header().Set("Connection", "close")
		_, _ = io.WriteString(w, reply.Load().(string))
	}))
	defer robot.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("SEC1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := parseConfig([]string{"--alert-webhook", robot.URL + "/send?access_token=hidden", "--alert-format", "dingtalk", "--alert-secret-file", secret}, environment())
	if err != nil {
		t.Fatal(err)
	}
	a := newAPI(t, func(s *server) {
		s.config = cfg
		if s.alerting, err = cfg.alertSender("n1", s.log); err != nil {
			t.Fatal(err)
		}
	})
	reply.Store(`{"errcode":0,"errmsg":"ok"}`)
	if got := decode[alertTestJSON](t, a.want(200, a.do("POST", "/api/monitoring/alerts/test", ""))); got != (alertTestJSON{true, "n1", "dingtalk", robot.URL + "/..."}) {
		t.Errorf("%+v", got)
	}
	reply.Store(`{"errcode":310000,"errmsg":"sign not match"}`)
	got := wantError(t, a.do("POST", "/api/monitoring/alerts/test", ""), 502, "webhook_failed", "")
	if !strings.Contains(got.Message, "sign not match") || strings.Contains(got.Message, "hidden") {
		t.Error(got.Message)
	}
}

func TestShortClusterID(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, err := cache.Open(cache.Options{Dir: dir, Shards: 1, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if id := readDirIdentity(dir).ClusterID; len(id) < 8 {
		t.Errorf("the cluster ID starts with %q", id)
	}
}
