package cachectl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestTransferCommandLine(t *testing.T) {
	const csv = "primary;value\na;1\n"
	with(t, csv, "import", "-", "--dry-run").want(t, exitOK, "would import 1 row\n")
	with(t, csv+"b\n", "import", "-", "--dry-run", "--json").want(t, exitFailed, `"line":3,"rows":0`)
	with(t, csv+"\xd5\xc5;2\n", "import", "-", "--dry-run").want(t, exitFailed, "--encoding gb18030")
	with(t, csv+"\xd5\xc5;2\n", "import", "-", "--dry-run", "--encoding", "GB18030").want(t, exitOK, "2 rows")
	with(t, csv, "import", "-", "--dry-run", "--secondary-column", "field").want(t, exitFailed, `no column "field"`)
	for args, want := range map[string]string{
		"import":                              "either a FILE",
		"import f --from redis://:hunter2@h":  "either a FILE",
		"import redis://:hunter2@h":           "--from redis://HOST",
		"import --from redis://:hunter2/x@h":  "percent-encode",
		"import --from=":                      "expected redis://",
		"import f --match a":                  "--match does not apply",
		"import f --encoding klingon":         "such as gb18030",
		"import f --timezone Nowhere/Nothing": "expected UTC",
		"export --format xml":                 "expected jsonl or csv",
		"export --bom":                        "require --format csv",
	} {
		if got := cachectl(t, strings.Fields(args)...).want(t, exitUsage, want); strings.Contains(got.errors, "hunter2") {
			t.Errorf("%s prints the password: %s", args, got.errors)
		}
	}
	cachectl(t, "export", "").want(t, exitUsage, "PRIMARY is empty")
}

func TestProgressBar(t *testing.T) {
	var screen bytes.Buffer
	bar := newProgressBar(&output{to: &screen, terminal: true}, true)
	bar.done, bar.total = 1, 3
	bar.addRow()
	bar.clear()
	newProgressBar(&output{to: &screen}, true).addRow() // not a terminal
	if want := "\r[==========                    ] 33% 1 row\x1b[K\r\x1b[K"; screen.String() != want {
		t.Errorf("got %q, want %q", screen.String(), want)
	}
}

// standalone starts a server and returns a function that runs cachectl against it.
func standalone(t *testing.T, flags ...string) func(stdin string, args ...string) result {
	api := servertest.Standalone(t, servertest.Binary(t, "server"), t.TempDir(), flags...).API()
	return func(stdin string, args ...string) result {
		t.Helper()
		return with(t, stdin, append([]string{"--server", api}, args...)...)
	}
}

func TestExportAndImport(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	source, target := standalone(t), standalone(t, "--max-batch-ops=300", "--max-value-mb=1")
	text := `{"primary":"a","secondary":"","value":"=1+1\r\n","expires_at":"2140-01-31T18:00:00.000001Z"}` + "\n"
	for i := range 2100 {
		text += fmt.Sprintf(`{"primary":"b","secondary":"%04d","value":"%05d"}`+"\n", i, i)
	}
	all := text + `{"key":"%FF:%00","value":"/wA=","encoding":"base64"}` + "\n"
	for range 2 {
		source(`{"primary":"a","value":"replaced"}`+"\n"+all, "import", "-").want(t, exitOK, "imported 2103 rows")
		if got := source("", "export").want(t, exitOK, "exported 2102 rows"); got.out != all {
			t.Errorf("the export differs from the import: %.300s", got.out)
		}
	}
	source("", "export", "b", "--prefix", "20").want(t, exitOK, "exported 100 rows")
	source("", "export", "b", "--prefix", "20", "--consistent=false").want(t, exitOK, "exported 100 rows")
	if got := source("", "export", "--consistent=false").want(t, exitOK, "exported 2102 rows"); got.out != all {
		t.Errorf("the paged export differs from the import: %.300s", got.out)
	}

	file := filepath.Join(t.TempDir(), "all.csv")
	csv := source("", "export", "--format=csv").want(t, exitFailed, "use --format jsonl\nthe export is incomplete: 2101 rows written").out
	if err := os.WriteFile(file, []byte(csv+"c,,"+strings.Repeat("x", 1<<20+1)+",\nd,,,\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	target("", "import", file, "--dry-run").want(t, exitOK, "would import 2103 rows")
	target("", "export").want(t, exitOK, "exported 0 rows")
	target("", "import", file).want(t, exitFailed, "line 2104: ").want(t, exitFailed, "\n2101 rows written")
	if got := target("", "export"); got.out != text {
		t.Errorf("the CSV changed the data: %.300s", got.out)
	}
	target("primary,value,expires_at\na,old,2001-01-01T00:00:00Z\n", "import", "-").want(t, exitOK, "imported 1 row (1 already expired)")
	target("", "get", "a").want(t, exitOK, "=1+1")
}

func TestImportIfAbsent(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ctl := standalone(t, "--max-batch-ops=3")
	ctl("primary,value\na,1\na,2\na,live\n", "import", "-").want(t, exitOK, "imported 3 rows (2 duplicates): 1 key written\n")
	const rows = "primary,value\na,old\nb,first\nb,second\nc,1\nd,1\nb,third\n"
	ctl(rows, "import", "-", "--if-absent").want(t, exitOK, "imported 6 rows (2 duplicates, 1 already present): 3 keys written\n")
	ctl(rows, "import", "-", "--if-absent").want(t, exitOK, "4 already present): 0 keys written\n")
	tooLarge := "primary,value\ne,1\nf," + strings.Repeat("x", 1<<20+1) + "\ng,1\n"
	ctl(tooLarge, "import", "-", "--if-absent").want(t, exitFailed, "line 3: ")
	ctl("", "export", "--format=csv").want(t, exitOK, "a,,live,\nb,,first,\nc,,1,\nd,,1,\ne,,1,\n").want(t, exitOK, "exported 5 rows")
}

// startRedis runs redis-server on loopback and returns its address and a function that sends a command.
func startRedis(t *testing.T, password string) (string, func(command string, args ...any)) {
	path, err := exec.LookPath("../../../bin/redis-server")
	if err != nil {
		path, err = exec.LookPath("redis-server")
	}
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("%v; run .ci/redis-tools", err)
	} else if err != nil {
		testkit.Missing(t, "%v; run .ci/redis-tools", err)
	}
	port := strconv.Itoa(testkit.Ports(t, 1)[0])
	server := exec.Command(path, "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", t.TempDir(), "--requirepass", password)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
	var conn redis.Conn
	testkit.Eventually(t, testTimeout, "redis-server", func() bool {
		conn, err = redis.Dial("tcp", "127.0.0.1:"+port, redis.DialPassword(password))
		return err == nil
	})
	t.Cleanup(func() { _ = conn.Close() })
	return "127.0.0.1:" + port, func(command string, args ...any) {
		t.Helper()
		if _, err := conn.Do(command, args...); err != nil {
			t.Fatal(err)
		}
	}
}

func TestImportFromRedis(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	address, do := startRedis(t, "hunter2/x")
	server := standalone(t)
	ctl := func(args ...string) result {
		t.Helper()
		got := server("", args...)
		if strings.Contains(got.out+got.errors, "hunter") {
			t.Errorf("the output has the password: %s%s", got.out, got.errors)
		}
		return got
	}
	expires := time.Now().Add(24 * time.Hour)
	do("EVAL", `for i = 1, 700 do redis.call("SET", "s"..i, i); redis.call("HSET", "big", "f"..i, i) end`, 0)
	do("MSET", "binary\xff", "\x00\xfe", "empty", "")
	do("PEXPIREAT", "s1", expires.UnixMilli())
	do("PEXPIREAT", "big", expires.UnixMilli())
	do("HSET", "user", "zip", "00420")
	do("XADD", "jobs", "*", "a", 1)
	do("XADD", "top ten", "*", "a", 1)
	do("ACL", "SETUSER", "default", "-xinfo") // so the streams cannot be copied
	do("SELECT", 3)
	do("SET", "other", "3")

	url := "redis://:hunter2%2Fx@" + address
	ctl("import", "--from", "redis://"+address).want(t, exitFailed, "a password is required")
	ctl("import", "--from", "redis://:hunter3@"+address).want(t, exitFailed, "WRONGPASS")
	ctl("import", "--from", url, "--dry-run", "--match", "s7*").want(t, exitOK, "would import 12 rows")
	ctl("export").want(t, exitOK, "exported 0 rows")
	ctl("import", "--from", url).want(t, exitOK, "imported 1403 rows, skipping 2 keys of other types").
		want(t, exitOK, "skipped stream jobs\n").want(t, exitOK, "skipped stream 'top ten'\n").want(t, exitOK, "database 3 also has keys")
	all := ctl("export").want(t, exitOK, "exported 1403 rows").
		want(t, exitOK, `{"key":"binary%FF:","value":"AP4=","encoding":"base64"}`).
		want(t, exitOK, `{"primary":"empty","secondary":"","value":""}`).
		want(t, exitOK, `{"primary":"user","secondary":"zip","value":"00420"}`)
	for line := range strings.Lines(all.out) {
		var item itemJSON
		if err := json.Unmarshal([]byte(line), &item); err != nil {
			t.Fatal(err)
		}
		if item.Primary == "s1" || item.Primary == "big" {
			if item.ExpiresAt.Sub(expires).Abs() > testTimeout {
				t.Fatalf("%s should expire at %v", line, expires)
			}
		} else if !item.ExpiresAt.IsZero() {
			t.Fatalf("%s should not expire", line)
		}
	}
	ctl("import", "--from", url+"/3").want(t, exitOK, "imported 1 row\n").want(t, exitOK, "database 3 into database 0")
	ctl("get", "other").want(t, exitOK, "3")
	ctl("import", "--from", url+"/3", "--to-db=16").want(t, exitUsage, "from 0 to 15")
	ctl("import", "--from", url+"/3", "--to-db=5").want(t, exitOK, "imported 1 row\n")
	ctl("get", "_redisdb/5/other").want(t, exitOK, "3")

	do("HSET", "odd", "", "x")
	do("SETRANGE", "huge", 5<<20, "x")
	ctl("import", "--from", url+"/3", "--match", "odd").want(t, exitFailed, `key "odd": the hash has a field with an empty name`)
	ctl("import", "--from", url+"/3", "--match", "huge").want(t, exitFailed, `key "huge": `).want(t, exitFailed, "5242881 bytes")
}
