package server

import (
	"strings"
	"testing"
)

func TestStandbySettings(t *testing.T) {
	parse := func(args string) (cfg config, err error) {
		_, err = cfg.parse(strings.Fields(args), func(string) (string, bool) { return "", false })
		return cfg, err
	}
	const archive = "--archive=s3://bank/a "
	for args, want := range map[string]string{
		"--standby":                              "--standby-source or --archive",
		archive + "--standby-source=/mnt/a":      "expected s3://",
		archive + "--standby-delay=-1s":          "--standby-delay",
		archive + "--standby-delay=30d":          "--standby-delay",
		archive + "--standby --restore=b":        "--standby and --restore",
		archive + "--standby --expect=1":         "--standby and --expect",
		"--standby-source=s3://me:secret@bank/a": "must not contain credentials",
		"--standby-source=file:///a --standby-s3-endpoint=http://me:secret@127.0.0.1": "require an s3://",
	} {
		if _, err := parse(args); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
	cfg, err := parse(archive + "--s3-endpoint=http://127.0.0.1:1 --standby-s3-endpoint=http://127.0.0.1:2")
	if url, s3 := cfg.standbySource(); err != nil || url != "s3://bank/a" || s3.Endpoint != "http://127.0.0.1:2" {
		t.Errorf("the same bucket at another service: %q, %+v, %v", url, s3, err)
	}
}
