package cachectl

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestCertificateAndOIDCLogin(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	save := func(name, text string) string {
		if err := os.WriteFile(in(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return in(name)
	}
	cachectl(t, "certs", "--dir", dir, "node1", "ann", "guest").want(t, exitOK, "")
	issuer := identitytest.StartIssuer(t)
	identities := save("identities.yaml", fmt.Sprintf(`
certificates: [{name: corp, ca_file: ca.pem, bindings: [{match: {cn: ann}, roles: [admin]}]}]
oidc: [{name: sso, issuer: %q, audience: cache, bindings: [{match: {sub: payments}, roles: [reader]}]}]`, issuer.URL))
	ctl := standalone(t, "--auth", "--identities", identities, "--api-tls-cert", in("node1.pem"), "--api-tls-key", in("node1.key"))
	as := func(name string, args ...string) result {
		return ctl("", append(args, "--ca", in("ca.pem"), "--client-cert", in(name+".pem"), "--client-key", in(name+".key"))...)
	}
	as("ann", "whoami").want(t, exitOK, "principal  corp:ann\nroles      admin")
	as("ann", "put", "a", "b", "70").want(t, exitOK, "")
	as("ann", "regroup", "0").want(t, exitOK, "done")
	as("guest", "whoami").want(t, exitFailed, "no binding in the identities file matches corp:guest")

	get := []string{"get", "a", "b", "--ca", in("ca.pem"), "--token-file", save("token", issuer.Token(nil)+"\r\n")}
	ctl("", get...).want(t, exitFailed, `"reader", which does not exist`)
	as("ann", "role", "reader", "--allow", "read").want(t, exitOK, "")
	ctl("", get...).want(t, exitOK, "70")
	ctl("", "whoami", "--token-file", issuer.Token(nil)).want(t, exitUsage, "not the token itself")

	running := &call{tokenFile: save("token", "renewed"), connection: connection{token: "expired"}}
	if token, err := running.tokenSource()(t.Context()); token != "renewed" {
		t.Errorf("a running command continues with %q, %v", token, err)
	}
}
