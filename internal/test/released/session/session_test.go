// Package session checks that released behavior stays the same. It runs testdata/session.txt on three real servers.
package session

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var earlier = flag.String("earlier", "", "`path` of a released server")

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// current stands for this code among the releases, and sorts after them.
const current = "current"

// step is one request of the script.
type step struct {
	line    int
	request string
	since   string            // the first release that can run it
	answers map[string]string // of current, and of each release that differs
}

func (s step) answerOf(release string) string {
	if answer, differs := s.answers[release]; differs {
		return answer
	}
	return s.answers[current]
}

func readScript(t *testing.T) (steps []step) {
	text, err := os.ReadFile("testdata/session.txt")
	if err != nil {
		t.Fatal(err)
	}
	since, corrections := "", map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		left, answer, isStep := strings.Cut(line, " => ")
		switch {
		case line == "" || line[0] == '#':
		case strings.HasPrefix(line, "since "):
			since = strings.TrimPrefix(line, "since ")
		case strings.HasPrefix(line, "corrected "):
			corrections[strings.TrimSuffix(strings.Fields(line)[1], ":")] = true
		case !isStep:
			t.Fatalf("line %d has no answer", i+1)
		case line[0] == ' ':
			release, correction, _ := strings.Cut(strings.TrimSpace(left), " ")
			if !corrections[correction] {
				t.Fatalf("line %d names no correction", i+1)
			}
			steps[len(steps)-1].answers[release] = answer
		default:
			steps = append(steps, step{line: i + 1, request: left, since: since, answers: map[string]string{current: answer}})
		}
	}
	return steps
}

// session is a cluster and its clients. All requests go to the last server.
type session struct {
	t      *testing.T
	server *servertest.Process
	tokens map[string]string            // by role
	redis  map[string]*servertest.Redis // by role
	cursor string                       // of the latest response that had one
}

func start(t *testing.T, binaries ...string) *session {
	dir, ports := t.TempDir(), testkit.Ports(t, len(binaries))
	var seeds []string
	for _, port := range ports {
		seeds = append(seeds, fmt.Sprint("127.0.0.1:", port))
	}
	s := &session{t: t, tokens: map[string]string{}, redis: map[string]*servertest.Redis{}}
	for i, binary := range binaries {
		s.server = servertest.Start(t, binary, dir, "--log-dir=", "--metrics-port=0", "--redis-port=0", "--cluster-port=0", "--insecure",
			"--auth", "--redis-allow-flush", "--shards=6", "--request-timeout=1m", "--seeds", strings.Join(seeds, ","),
			fmt.Sprint("--expect=", len(binaries)), fmt.Sprint("--port=", ports[i]), fmt.Sprint("--node-id=n", i), fmt.Sprint("--data-dir=n", i))
	}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	testkit.Eventually(t, time.Minute, "the administrator token to work", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*", "admin.token")) // the pattern is valid
		if len(files) == 0 {
			return false
		}
		token, _ := os.ReadFile(files[0]) // if it fails, so does the request
		s.tokens["admin"] = strings.TrimSpace(string(token))
		return strings.HasPrefix(s.ask("admin GET /api/watch?wait=0s"), "200")
	})
	return s
}

// ask sends a request of the script, and returns its answer.
func (s *session) ask(request string) string {
	role, rest, _ := strings.Cut(request, " ")
	method, rest, _ := strings.Cut(rest, " ")
	switch method {
	case "may":
		s.http("admin", "PUT", "/api/auth/roles/"+role, `{"rules": [`+rest+`]}`)
		status, body := s.http("admin", "POST", "/api/auth/tokens", fmt.Sprintf(`{"subject": %q, "roles": [%[1]q], "ttl": "1h"}`, role))
		var token struct{ Token string }
		_ = json.Unmarshal(body, &token) // the status shows a failure
		s.tokens[role] = token.Token
		return strconv.Itoa(status)
	case "redis":
		return s.command(role, rest)
	}
	path, body, _ := strings.Cut(rest, " ")
	status, response := s.http(role, method, strings.ReplaceAll(path, "$cursor", s.cursor), body)
	words := []string{strconv.Itoa(status)}
	for line := range strings.Lines(string(response)) {
		var value any
		if json.Unmarshal([]byte(line), &value) == nil {
			words = s.appendFields(words, "", value)
		}
	}
	return strings.Join(words, " ")
}

func (s *session) http(role, method, path, body string) (status int, response []byte) {
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.server.API()+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+s.tokens[role])
	answer, err := http.DefaultClient.Do(r)
	if err == nil {
		defer answer.Body.Close()
		response, err = io.ReadAll(answer.Body)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return answer.StatusCode, response
}

// appendFields appends the fields of a response that do not depend on time. A release may add others.
func (s *session) appendFields(words []string, name string, value any) []string {
	switch value := value.(type) {
	case map[string]any:
		if value["kind"] == "expire" { // of a Redis message, at an unknown time
			return words
		}
		for _, name := range slices.Sorted(maps.Keys(value)) {
			words = s.appendFields(words, name, value[name])
		}
		return words
	case []any:
		for _, element := range value {
			words = s.appendFields(words, name, element)
		}
		return words
	}
	switch name {
	case "next_cursor":
		s.cursor = fmt.Sprint(value)
	case "", "code", "count", "kind", "primaries", "primary", "sum":
		words = append(words, strings.Trim(strconv.Quote(fmt.Sprint(value)), `"`))
	}
	return words
}

var (
	argument   = regexp.MustCompile(`'[^']*'|\S+`)
	scanCursor = regexp.MustCompile(`^\["(\d\d+)" `)
)

// command runs a Redis command. Of an error it returns only the code, and of a SCAN cursor only that there is one.
func (s *session) command(role, line string) string {
	if s.redis[role] == nil {
		s.redis[role] = servertest.DialRedis(s.t, s.server.Redis())
		s.redis[role].Do("AUTH", s.tokens[strings.TrimSuffix(role, "'")])
	}
	if line == "receive" {
		return s.redis[role].Receive()
	}
	args := argument.FindAllString(strings.ReplaceAll(line, "$cursor", s.cursor), -1)
	for i := range args {
		args[i] = strings.Trim(args[i], "'")
	}
	reply := s.redis[role].Do(args...)
	if reply[0] == '-' {
		reply, _, _ = strings.Cut(reply, " ")
	}
	if match := scanCursor.FindStringSubmatch(reply); match != nil && strings.HasSuffix(args[0], "SCAN") {
		s.cursor = match[1]
		reply = strings.Replace(reply, s.cursor, "$cursor", 1)
	}
	return reply
}

// run runs the steps that the oldest server knows, and wants the answers of a release.
func (s *session) run(oldest, release string) {
	for _, step := range readScript(s.t) {
		if step.since > oldest {
			return
		}
		if got, want := s.ask(step.request), step.answerOf(release); got != want {
			s.t.Errorf("line %d: %s\n got %s\nwant %s", step.line, step.request, got, want)
		}
	}
}

func TestSession(t *testing.T) {
	testkit.CITier(t)
	server := servertest.Binary(t, "server")
	t.Run("standalone", func(t *testing.T) { start(t, server).run(current, current) })
	t.Run("cluster", func(t *testing.T) { start(t, server, server, server).run(current, current) })
}

// A release gives the answers that the script records for it. During a rolling upgrade, an upgraded server gives the new ones.
func TestSessionWithARelease(t *testing.T) {
	if *earlier == "" {
		t.Skip("needs -earlier: make upgrade builds the released servers")
	}
	version, err := exec.CommandContext(t.Context(), *earlier, "--version").Output()
	if err != nil {
		t.Fatal(err)
	}
	release := strings.Fields(string(version))[1]
	t.Run("released", func(t *testing.T) { start(t, *earlier, *earlier, *earlier).run(release, release) })
	t.Run("upgraded", func(t *testing.T) { start(t, *earlier, *earlier, servertest.Binary(t, "server")).run(release, current) })
}
