package server

import "testing"

// What Kubernetes sets for a service named cache is no setting, and unknown variables are reported.
func TestEnvironmentOfKubernetes(t *testing.T) {
	t.Setenv("CACHE_PORT", "tcp://10.0.0.1:8080")
	t.Setenv("CACHE_NODE_ID", "n")
	if cfg, err := parseConfig(nil, lookupSetting); err != nil || cfg.port != 8080 || cfg.nodeID != "n" {
		t.Errorf("port %v, node %q, %v", cfg.port, cfg.nodeID, err)
	}
	got := unknownVariables([]string{
		"CACHE_PORT=tcp://10.0.0.1:8080", "CACHE_SERVICE_HOST=10.0.0.1", "CACHE_PORT_8080_TCP_ADDR=10.0.0.1", "CACHE_DATA_DIR=d", "CACHE_DATADIR=d", "PATH=x",
	})
	if len(got) != 1 || got[0] != "CACHE_DATADIR" {
		t.Errorf("unknown: %v", got)
	}
}
