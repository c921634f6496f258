//go:build unix

package endtoend

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A client that openapi-typescript-codegen generates from the committed description compiles and works.
func TestGeneratedClient(t *testing.T) {
	testkit.CITier(t)
	const root = "../../../"
	const tools = root + "bin/openapi-client/node_modules/.bin/"
	need(t, tools+"tsc", "--version")
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/typescript")))
	run(t, tools+"openapi", "--input", root+"internal/programs/server/openapi.yaml", "--output", filepath.Join(dir, "client"), "--useOptions", "--useUnionTypes")
	run(t, tools+"tsc", "--strict", "--skipLibCheck", "--target", "es2020", "--module", "commonjs", filepath.Join(dir, "main.ts"))
	api := servertest.Standalone(t, servertest.Binary(t, "server"), t.TempDir()).API()
	const want = `get: Ann Ann
scan: 1 1 1 1
batch: 5 5
mismatch: 412 version_mismatch
watch: 2
status: string true
`
	if got := run(t, "node", filepath.Join(dir, "main.js"), api); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
