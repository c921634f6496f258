//go:build unix

package endtoend

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// installation is what the CMake build leaves behind.
type installation struct {
	build  string // the build directory, in a copy of the source
	prefix string // stands for /usr/local
}

func (i installation) program(name string) string { return filepath.Join(i.prefix, "bin", name) }

// installOnce builds and installs with the commands of the manual, below a temporary root.
var installOnce = sync.OnceValues(func() (installation, error) {
	dir, err := os.MkdirTemp("", "install-")
	if err != nil {
		return installation{}, err
	}
	testkit.AtExit(func() { _ = os.RemoveAll(dir) })
	const script = `
		mkdir "$0/source"
		tar -c --anchored --exclude ./.git --exclude ./bin --exclude ./build --exclude ./dist --no-anchored --exclude testdata . | tar -x -C "$0/source"
		cd "$0/source"
		mkdir build && cd build
		cmake ..
		make -j"$(nproc)"
		echo INSTALLING
		make install`
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script, dir)
	cmd.Dir = "../../.."
	cmd.Env = append(os.Environ(), "DESTDIR="+filepath.Join(dir, "root"), "CXXFLAGS=-Werror")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return installation{}, fmt.Errorf("%w\n%s", err, out)
	}
	if _, installing, _ := strings.Cut(string(out), "INSTALLING"); strings.Contains(installing, "Building") {
		return installation{}, fmt.Errorf("make install builds, which it would do as root:\n%s", installing)
	}
	return installation{build: filepath.Join(dir, "source", "build"), prefix: filepath.Join(dir, "root", "usr", "local")}, nil
})

func install(t *testing.T) installation {
	t.Helper()
	need(t, "cmake", "--version")
	installed, err := installOnce()
	if err != nil && os.Getenv("CI") != "true" && strings.Contains(err.Error(), "Missing: ") {
		testkit.Missing(t, "%v", err)
	}
	must(t, err)
	return installed
}

func TestCMakeNamesWhatIsMissing(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	need(t, "cmake", "--version")
	need(t, "apt-get", "--version")
	goProgram, err := exec.LookPath("go")
	must(t, err)
	hidden := []string{"/usr/local/go/bin", filepath.Dir(goProgram)}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if _, err := os.Stat(filepath.Join(dir, "go")); err == nil {
			hidden = append(hidden, dir)
		}
	}
	out, err := exec.Command("cmake", "-S", "../../..", "-B", t.TempDir(),
		"-DCMAKE_DISABLE_FIND_PACKAGE_CURL=ON", "-DCMAKE_IGNORE_PATH="+strings.Join(hidden, ";")).CombinedOutput()
	for _, want := range []string{"Missing: Go 1.", "sudo apt-get install -y libcurl4-openssl-dev", "curl -fLO https://go.dev/dl/go1."} {
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%v, no %q in\n%s", err, want, out)
		}
	}
}
