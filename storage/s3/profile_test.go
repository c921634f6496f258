package s3_test

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/storage/s3"
)

// emptyHome hides the AWS settings of the machine, disables the instance metadata, and returns the new home directory.
func emptyHome(t *testing.T) string {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	home := t.TempDir()
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	return home
}

// account is a mock of S3 and STS. The key ID of a role is that of its caller, a dot, the role and the external ID.
type account struct {
	uploader atomic.Value
	assumed  atomic.Int64
}

func (a *account) serve(w http.ResponseWriter, r *http.Request) {
	_, scope, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	caller, _, _ := strings.Cut(scope, "/")
	if r.Method == http.MethodPut {
		a.uploader.Store(caller)
		return
	}
	a.assumed.Add(1)
	role, expiry := r.FormValue("RoleArn"), time.Now().Add(time.Hour)
	switch role {
	case "denied":
		s3test.Refuse(w, http.StatusForbidden, "AccessDenied", "not authorized: "+r.Header.Get("X-Amz-Security-Token"))
		return
	case "expiring":
		expiry = time.Now().Add(-time.Minute)
	}
	id := cmp.Or(caller, r.FormValue("WebIdentityToken")) + "." + role + r.FormValue("ExternalId")
	fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%[2]s</AccessKeyId>`+
		`<SecretAccessKey>hunter2</SecretAccessKey><Expiration>%[3]s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
		r.FormValue("Action"), id, expiry.Format(time.RFC3339))
}

// open returns a store that can reach only the mock. Its default profile has these settings, separated by "|".
func (a *account) open(t *testing.T, settings string) *s3.Store {
	home := emptyHome(t)
	writeFile(t, filepath.Join(home, ".aws", "config"), "\uFEFF[default]\r\n"+strings.ReplaceAll(settings, "|", "\r\n"))
	writeFile(t, filepath.Join(home, ".aws", "credentials"), "[user]\naws_access_key_id=USER\naws_secret_access_key=secret\naws_session_token=hunter2")
	config := mock(t, a.serve)
	config.AccessKeyID, config.SecretAccessKey = "", ""
	t.Setenv("AWS_ENDPOINT_URL_STS", config.Endpoint)
	store := s3test.Open(t, config)
	store.DialOnly(strings.TrimPrefix(config.Endpoint, "http://"))
	return store
}

func wantIdentity(t *testing.T, settings, want string) {
	t.Helper()
	var a account
	if err := a.open(t, settings).Put(t.Context(), "a", nil); err != nil || a.uploader.Load() != want {
		t.Errorf("%s: uploaded as %v, want %s: %v", settings, a.uploader.Load(), want, err)
	}
}

func wantNoIdentity(t *testing.T, settings, want string) {
	t.Helper()
	var a account
	err := a.open(t, settings).Put(t.Context(), "a", nil)
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") || a.uploader.Load() != nil {
		t.Errorf("%s: got %v, want %q", settings, err, want)
	}
}

func TestProfileWithRole(t *testing.T) {
	const keys = "|aws_access_key_id=OWN|aws_secret_access_key=hunter2"
	wantIdentity(t, "role_arn=backup|source_profile=user|external_id=7", "USER.backup7")
	wantIdentity(t, "role_arn=backup|source_profile=hop|[profile hop]|role_arn=hop|source_profile=user", "USER.hop.backup")
	wantIdentity(t, "role_arn=backup|source_profile=default"+keys, "OWN.backup")
	wantIdentity(t, "role_arn=backup"+keys, "OWN")
	wantIdentity(t, "role_arn=backup|web_identity_token_file="+writeFile(t, filepath.Join(t.TempDir(), "token"), "POD"), "POD.backup")

	wantNoIdentity(t, "role_arn=backup", "needs source_profile")
	wantNoIdentity(t, "role_arn=backup|source_profile=typo", `"typo" is missing`)
	wantNoIdentity(t, "role_arn=backup|source_profile=user|mfa_serial=1", "mfa_serial")
	wantNoIdentity(t, "role_arn=denied|source_profile=user", "not authorized")
	wantNoIdentity(t, "role_arn=a|source_profile=b|[profile b]|role_arn=b|source_profile=default", "cycle")
}

func TestRoleIsRenewedOnlyWhenItExpires(t *testing.T) {
	for role, want := range map[string]int64{"lasting": 1, "expiring": 2} {
		var a account
		store := a.open(t, "source_profile=user|role_arn="+role)
		err := errors.Join(store.Put(t.Context(), "a", nil), store.Put(t.Context(), "b", nil))
		if err != nil || a.assumed.Load() != want {
			t.Errorf("%s: assumed %d times: %v", role, a.assumed.Load(), err)
		}
	}
}

func TestCredentialProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the programs are shell scripts")
	}
	script := func(name, body string) string {
		path := writeFile(t, filepath.Join(t.TempDir(), name), "#!/bin/sh\n"+body)
		if err := os.Chmod(path, 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const body = `printf '{"Version": 1, "AccessKeyId": "ARGS%s", "SecretAccessKey": "hunter2"}' $#`
	plain, spaced := script("keys", body), script("get keys", body)
	wantIdentity(t, "credential_process="+plain, "ARGS0")
	wantIdentity(t, `credential_process="`+spaced+`"`, "ARGS0")
	wantIdentity(t, `credential_process="`+spaced+`" --for 'the bank' ""`, "ARGS3")
	wantIdentity(t, "role_arn=backup|source_profile=p|[profile p]|credential_process="+plain+" a", "ARGS1.backup")

	wantNoIdentity(t, "credential_process="+plain+"-typo hunter2", "no such file")
	wantNoIdentity(t, "credential_process="+plain+" 'hunter2", "closing quote")
	wantNoIdentity(t, "credential_process="+script("fails", "echo hunter2; exit 3"), "exit status 3")
	wantNoIdentity(t, "credential_process="+script("text", "echo hunter2"), "must print JSON")
}
