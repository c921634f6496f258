//go:build unix

// Package manual runs the sh blocks of Markdown files in a copy of the tree.
//
//	go test -v ./internal/test/manual -args [-done 'a command to leave out'] README.md
//
// A comment before a block changes how it runs:
//
//	<!-- ci: skip: why -->             the block is not run
//	<!-- ci: background http://... --> the block runs in the background, and the next
//	                                   one starts when the URL returns 200
//	<!-- ci: module -->                the block belongs to the reader's own module; see programs_test.go
//	<!-- ci: drill: name -->           the named failure is injected first, and the block
//	                                   must recover from it; see drills_test.go
//
// Blocks run in order with bash -euo pipefail in the root of the copy, and curl fails on HTTP errors. A background block
// gets SIGTERM at the end of its file or before the next background block, and must then exit. A "go run" or "go test"
// that has already finished is not repeated, and neither is a file with the same commands as another, such as a
// translation. A file in which no block runs is an error, and so is a new file that .gitignore does not cover.
//
// The pages in tutorialPages share one cluster. Specifying any of them runs all of them, in that order.
package manual

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	blockTimeout = 10 * time.Minute
	readyTimeout = 3 * time.Minute // it may compile first
	stopTimeout  = time.Minute
)

const moduleMarker = "<!-- ci: module -->"

var done = flag.String("done", "", "a command line that was run already and is left out")

func TestCommands(t *testing.T) {
	t.Chdir("../../..")
	if flag.NArg() == 0 {
		t.Skip("specify the pages after -args, or run .ci/run readme")
	}
	if err := run(flag.Args(), *done); err != nil {
		t.Fatal(err)
	}
}

func run(files []string, done string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "readme-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := copyTree(dir, root); err != nil {
		return err
	}
	// An HTTP error makes curl fail, which it does not by itself.
	if err := os.WriteFile(filepath.Join(dir, ".curlrc"), []byte("fail\n"), 0o600); err != nil {
		return err
	}
	sources, err := unignoredFiles(dir)
	if err != nil {
		return err
	}
	r := &runner{dir: dir, done: map[string]bool{done: true}}
	defer r.stop()
	seen := map[string]string{} // files by their commands
	for _, name := range files {
		text, blocks, err := load(name)
		if err != nil {
			return err
		}
		commands := commandsOf(blocks)
		if first, ran := seen[commands]; ran {
			fmt.Printf("%s: has the commands of %s\n", name, first)
			continue
		}
		seen[commands] = name
		before := r.ran
		drill, err := newDrill(r, text, blocks)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, b := range blocks {
			if err := drill.block(b); err != nil {
				return errors.Join(fmt.Errorf("%s:%d: %w", b.file, b.line, err), drill.close())
			}
		}
		if err := drill.close(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if r.ran == before {
			return fmt.Errorf("%s shows no command", name)
		}
		if err := r.stop(); err != nil {
			return err
		}
	}
	return checkLeftovers(dir, sources)
}

// tutorialPages use the cluster that the first of them starts.
var tutorialPages = []string{
	"docs/practice-cluster.md", "docs/operations.md", "docs/backups.md",
	"docs/troubleshooting.md", "docs/upgrading.md", "docs/disaster-recovery.md",
}

// load returns the text and the blocks of a file, or of all tutorial pages if it is one of them.
func load(name string) (text string, blocks []block, err error) {
	names := []string{name}
	if slices.Contains(tutorialPages, filepath.Clean(name)) {
		names = tutorialPages
	}
	for _, name := range names {
		page, err := os.ReadFile(name)
		if err != nil {
			return "", nil, err
		}
		more, err := parse(name, string(page))
		if err != nil {
			return "", nil, err
		}
		text, blocks = text+string(page), append(blocks, more...)
	}
	return text, blocks, nil
}

// copyTree copies the sources, without what .gitignore and git keep.
func copyTree(dst, src string) error {
	skip := []string{".git", ".soak", "bin", "data", "dist"}
	return filepath.WalkDir(src, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(src, path)
		if err != nil {
			return err
		}
		if slices.Contains(skip, rel) {
			if d.IsDir() {
				return filepath.SkipDir
			}
			return nil // .git is a file in a work tree; SkipDir would leave out what follows it
		}
		target := filepath.Join(dst, rel)
		if d.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		if !d.Type().IsRegular() {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, text, info.Mode().Perm())
	})
}

// block is one fenced block of shell commands.
type block struct {
	file       string
	line       int
	script     string
	skip       string // why it is not run, or ""
	background string // the URL to wait for, or ""
	drill      string // the failure that is injected before it, or ""
}

// parse returns the sh blocks of a Markdown file.
func parse(name, text string) (blocks []block, err error) {
	marker := regexp.MustCompile(`^<!-- ci: (skip|background|drill):? +(.*?) *-->$`)
	var b block
	var next block // what a marker said of the block that follows
	inside, ours := false, false
	for i, line := range strings.Split(text, "\n") {
		trimmed := strings.TrimSpace(line)
		switch {
		case inside && trimmed == "```":
			if ours {
				blocks = append(blocks, b)
			}
			inside, next = false, block{}
		case inside:
			b.script += line + "\n"
		case strings.HasPrefix(trimmed, "```"):
			inside, ours = true, trimmed == "```sh"
			b = next
			b.file, b.line = name, i+1
		case trimmed == moduleMarker:
			next.skip = "TestGoPrograms runs it"
		case strings.HasPrefix(trimmed, "<!-- ci:"):
			m := marker.FindStringSubmatch(trimmed)
			if m == nil {
				return nil, fmt.Errorf("%s:%d: cannot read the marker %s", name, i+1, trimmed)
			}
			switch m[1] {
			case "skip":
				next.skip = m[2]
			case "background":
				next.background = m[2]
			default:
				next.drill = m[2]
			}
		case trimmed != "":
			next = block{} // a marker belongs to the block right behind it
		}
	}
	if inside {
		return nil, fmt.Errorf("%s:%d: block without an end", name, b.line)
	}
	return blocks, nil
}

// commandsOf returns what blocks run, without comments.
func commandsOf(blocks []block) string {
	comment := regexp.MustCompile(`(?m)\s+#.*$`)
	var all strings.Builder
	for _, b := range blocks {
		fmt.Fprintf(&all, "%t %s %s\n%s\n", b.skip != "", b.background, b.drill, comment.ReplaceAllString(b.script, ""))
	}
	return all.String()
}

// runner runs blocks in dir.
type runner struct {
	dir        string
	done       map[string]bool // lines that were run
	ran        int
	background []service
}

// service is a block that runs in the background.
type service struct {
	cmd    *exec.Cmd
	url    string
	exited chan error // of the shell
}

func (r *runner) block(b block) error {
	script := strings.TrimSpace(b.script)
	if b.skip != "" {
		fmt.Printf("%s:%d: not run: %s\n", b.file, b.line, b.skip)
		return nil
	}
	var lines []string
	for line := range strings.SplitSeq(script, "\n") {
		command, _, _ := strings.Cut(line, " #")
		command = strings.TrimSpace(command)
		if r.done[command] {
			continue
		}
		lines = append(lines, line)
		r.done[command] = b.background == "" && (strings.HasPrefix(command, "go run ") || strings.HasPrefix(command, "go test "))
	}
	r.ran++
	if len(lines) == 0 {
		return nil
	}
	script = strings.Join(lines, "\n")
	fmt.Printf("%s:%d:\n\t%s\n", b.file, b.line, strings.ReplaceAll(script, "\n", "\n\t"))
	for _, tool := range []string{"curl", "redis-cli"} {
		if _, err := exec.LookPath(tool); err != nil && strings.Contains(script, tool+" ") {
			fmt.Printf("%s:%d: NOT RUN: there is no %s on this machine\n", b.file, b.line, tool)
			return nil
		}
	}
	began := time.Now()
	defer func() { fmt.Printf("\t# %v\n", time.Since(began).Round(100*time.Millisecond)) }()
	if b.background != "" {
		return r.start(script, b.background)
	}
	out, err := r.shell(script)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

func (r *runner) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = r.dir
	cmd.Env = append(os.Environ(), "CURL_HOME="+r.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // to signal all of them
	return cmd
}

// shell runs a script to its end.
func (r *runner) shell(script string) ([]byte, error) {
	cmd := r.command(script)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	timer := time.AfterFunc(blockTimeout, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	defer timer.Stop()
	err := cmd.Wait()
	return out.Bytes(), err
}

// start runs a script in the background and waits until url answers 200.
func (r *runner) start(script, url string) error {
	if err := r.stop(); err != nil {
		return err
	}
	client := http.Client{Timeout: 5 * time.Second}
	if answers(&client, url) {
		return fmt.Errorf("something else answers %s already", url)
	}
	cmd := r.command(script)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stdout
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	r.background = append(r.background, service{cmd, url, exited})
	var last error
	for deadline := time.Now().Add(readyTimeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		select {
		case err := <-exited:
			exited <- err
			return fmt.Errorf("the command ended: %v", err)
		default:
		}
		res, err := client.Get(url)
		if err != nil {
			last = err
			continue
		}
		_ = res.Body.Close()
		if res.StatusCode == http.StatusOK {
			return nil
		}
		last = errors.New(res.Status)
	}
	return fmt.Errorf("%s does not answer: %w", url, last)
}

// stop ends what runs in the background, and wants it to end when asked.
func (r *runner) stop() error {
	var errs []error
	client := http.Client{Timeout: 5 * time.Second}
	for _, svc := range r.background {
		group := -svc.cmd.Process.Pid
		_ = syscall.Kill(group, syscall.SIGTERM)
		<-svc.exited // the signal ends it
		// What the shell had started goes on for a while, and holds its ports.
		deadline := time.Now().Add(stopTimeout)
		for syscall.Kill(group, 0) == nil && time.Now().Before(deadline) {
			time.Sleep(20 * time.Millisecond)
		}
		if answers(&client, svc.url) {
			_ = syscall.Kill(group, syscall.SIGKILL)
			errs = append(errs, fmt.Errorf("what answers %s did not stop when asked", svc.url))
		}
	}
	r.background = nil
	return errors.Join(errs...)
}

// answers reports whether anybody listens at url.
func answers(client *http.Client, url string) bool {
	res, err := client.Get(url)
	if err == nil {
		_ = res.Body.Close()
	}
	return err == nil
}
