package server

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestClientBehindProxies(t *testing.T) {
	list, err := parseProxies("127.0.0.1, 10.1.0.0/16,2001:db8::/64")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		remote string
		header []string
		want   string
	}{
		{"127.0.0.1:5000", []string{"203.0.113.9"}, "203.0.113.9:0"},
		{"127.0.0.1:5000", []string{"6.6.6.6, 203.0.113.9, 10.1.2.3"}, "203.0.113.9:0"}, // the first was sent by the client
		{"127.0.0.1:5000", []string{"6.6.6.6", "203.0.113.9:4711", "[2001:db8::1]:80"}, "203.0.113.9:4711"},
		{"[::ffff:10.1.9.9]:5000", []string{"2001:db9::7"}, "[2001:db9::7]:0"},
		{"127.0.0.1:5000", nil, "127.0.0.1:5000"},
		{"127.0.0.1:5000", []string{"unknown"}, "127.0.0.1:5000"},
		{"127.0.0.1:5000", []string{"203.0.113.9, \x00nonsense, 10.1.2.3"}, "10.1.2.3:0"},
		{"203.0.113.1:5000", []string{"127.0.0.1"}, "203.0.113.1:5000"}, // no proxy of ours
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr, r.Header["X-Forwarded-For"] = c.remote, c.header
		if got := list.Client(r); got != c.want {
			t.Errorf("%s with %q: %s, want %s", c.remote, c.header, got, c.want)
		}
		if got := proxyList(nil).Client(r); got != c.remote {
			t.Errorf("without proxies the header is believed: %s", got)
		}
	}
	for _, wrong := range []string{"proxy1", "10.0.0.0/33", "10.0.0.1:80", "fe80::1%eth0"} {
		if _, err := parseProxies(wrong); err == nil || !strings.Contains(err.Error(), "invalid proxy") {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}
