// Command dist builds what a release publishes: archives of cache_server and cachectl, deb and rpm packages, OCI images,
// the Helm chart and their checksums. make dist runs it from the root of the repository:
//
//	go run ./internal/tools/dist DIRECTORY [SYSTEM/PROCESSOR...]
//
// It needs git and nfpm on the PATH, and no container engine. The output depends only on the source, its commit and tag,
// and the versions of Go and nfpm.
package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	version   = base.ModuleVersion
	deployDir = "examples/deploy"
)

// programs returns the package of each program, by its installed name.
func programs() map[string]string {
	return map[string]string{"cache_server": "./examples/server", "cachectl": "./examples/cachectl"}
}

func main() {
	if len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, "usage: go run ./internal/tools/dist DIRECTORY [SYSTEM/PROCESSOR...]")
		os.Exit(2)
	}
	targets := os.Args[2:]
	if len(targets) == 0 {
		targets = []string{"linux/amd64", "linux/arm64", "darwin/arm64", "windows/amd64"}
	}
	if err := distribute(os.Args[1], targets); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// release is the output for one commit.
type release struct {
	dir    string
	commit string
	at     time.Time // of the commit, and so of every file
}

// distribute writes all artifacts to dir, which must not exist. SHA256SUMS comes last.
func distribute(dir string, targets []string) error {
	out, err := run(nil, "git", "show", "-s", "--no-show-signature", "--format=%H %ct", "HEAD")
	if err != nil {
		return fmt.Errorf("run this in a clone of the repository: %w", err)
	}
	commit, seconds, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	at, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("time of the commit: %w", err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	r := release{dir: dir, commit: commit, at: time.Unix(at, 0).UTC()}
	for _, target := range targets {
		if err := r.writeTarget(target); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	if err := r.writeChart(); err != nil {
		return err
	}
	return r.writeChecksums()
}

func (r release) write(name string, data []byte) error {
	return os.WriteFile(filepath.Join(r.dir, name), data, 0o644)
}

func (r release) writeTarget(target string) error {
	b, err := compile(target)
	if err != nil {
		return err
	}
	if err := r.writeArchive(b); err != nil || b.system != "linux" {
		return err
	}
	return errors.Join(r.writePackages(b), r.writeImage(b))
}

func (r release) writeArchive(b *build) error {
	name := fmt.Sprintf("cache-%s-%s-%s", version, b.system, b.processor)
	all := files{}
	all.add(name, b.programs)
	all.add(name, b.notices)
	pack, extension := all.zip, ".zip"
	if b.system != "windows" {
		pack, extension = all.tarGzip, ".tar.gz"
	}
	data, err := pack(r.at)
	if err != nil {
		return err
	}
	return r.write(name+extension, data)
}

// writeChart packs the Helm chart with the version of the release.
func (r release) writeChart() error {
	all := files{}
	for _, dir := range []string{"", "/templates"} {
		if err := all.read(deployDir+"/chart"+dir, "cache-server"+dir, visible); err != nil {
			return err
		}
	}
	if err := all.replace("cache-server/Chart.yaml", "version: 0.0.0", "version: "+version+"\nappVersion: "+version); err != nil {
		return err
	}
	data, err := all.tarGzip(r.at)
	if err != nil {
		return err
	}
	return r.write("cache-server-"+version+".tgz", data)
}

func (r release) writeChecksums() error {
	all := files{}
	if err := all.read(r.dir, "", visible); err != nil {
		return err
	}
	var sums []byte
	for _, name := range slices.Sorted(maps.Keys(all)) {
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(all[name].data), name)
	}
	return r.write("SHA256SUMS", sums)
}

// run returns the output of a command, whose errors go to standard error.
func run(env []string, name string, args ...string) ([]byte, error) {
	c := exec.Command(name, args...)
	c.Env, c.Stderr = append(os.Environ(), env...), os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return out, nil
}
