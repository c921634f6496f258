//go:build unix

package cachectl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// argumentsVariable has the arguments with which the test binary is cachectl.
const argumentsVariable = "TEST_CACHECTL_ARGUMENTS"

// When the reader of the output has ended, a change still tells its outcome. A read ends silently by the signal, as in "cachectl nodes | head".
func TestBrokenPipe(t *testing.T) {
	if args := os.Getenv(argumentsVariable); args != "" {
		os.Args = append(os.Args[:1], strings.Fields(args)...)
		Main()
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"sum": 100, "version": 7}`)
	}))
	defer server.Close()
	for command, want := range map[string]string{
		"add account balance 100": "was applied", "put account balance 100": "was applied", "undrain node2": "was applied",
		"token ann --roles teller": "was revoked", "nodes": "",
	} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		_ = r.Close()
		var said strings.Builder
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestBrokenPipe$")
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), argumentsVariable+"="+command+" --server "+server.URL), w, &said
		err = cmd.Run()
		_ = w.Close()
		if !strings.Contains(said.String(), want) || (cmd.ProcessState.ExitCode() == exitFailed) != (want != "") {
			t.Errorf("cachectl %s: %v, %s", command, err, &said)
		}
	}
}
