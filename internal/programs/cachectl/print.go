package cachectl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/roles"
)

// printError writes an error, as JSON if that was asked for.
func (c *call) printError(err error) {
	described := *describe(err)
	if c.applied {
		described.Outcome = "applied"
	}
	f := withOutcome(described, err)
	if !c.json {
		_, _ = fmt.Fprintf(c.errors, "cachectl: %s\n", f.Message)
		return
	}
	_ = json.NewEncoder(c.errors).Encode(map[string]any{"error": f}) // errors of stderr cannot be reported
}

// printJSON writes v as indented JSON.
func (c *call) printJSON(v any) error {
	enc := json.NewEncoder(c.out)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// say prints an answer: as JSON, or as a text.
func (c *call) say(answer any, format string, args ...any) error {
	if c.json {
		return c.printJSON(answer)
	}
	c.printf(format, args...)
	return c.out.err
}

// lists has the lists that servers answer with. Each answer has one of them.
type lists struct {
	Nodes   []cache.NodeInfo
	Shards  []cache.ShardInfo
	Reports []cache.NodeReport
	Events  []cache.ClusterEvent
	Alerts  []struct {
		Node string
		cache.Alert
	}
	HotKeys []hotKey
	Slow    []slowOp
	Roles   []roles.Role
	Tokens  []tokenJSON
	Backups []cache.BackupInfo

	Root        string   // the directory of the backups
	Node        string   // that has the backups
	Unreachable []string // nodes whose part is missing
}

// list prints the answer to a path: as JSON, or as a table with the rows that show adds.
func (c *call) list(ctx context.Context, path string, columns []string, show func(all *lists, row func(cells ...any))) error {
	all, body, err := ask[lists](ctx, c, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	return c.table(body, columns, func(row func(...any)) {
		show(&all, row)
		c.unreachable(all.Unreachable)
	})
}

// table prints an answer: as JSON, or as a table with the rows that show adds.
func (c *call) table(answer any, columns []string, show func(row func(cells ...any))) error {
	if c.json {
		return c.printJSON(answer)
	}
	t := newTable(c.out, columns...)
	show(t.row)
	return t.end()
}

// unreachable says whose part is missing in a list.
func (c *call) unreachable(nodes []string) {
	if len(nodes) > 0 {
		_, _ = fmt.Fprintf(c.errors, "incomplete result: no response from %s\n", strings.Join(nodes, ", "))
	}
}

// output is where a command writes to. It remembers the first error, since an answer that nobody gets is none: a token
// that was not written is lost.
type output struct {
	to       io.Writer
	terminal bool
	err      error
}

func newOutput(to io.Writer) *output {
	o := &output{to: to}
	if f, ok := to.(*os.File); ok {
		stat, err := f.Stat()
		o.terminal = err == nil && stat.Mode()&os.ModeCharDevice != 0
	}
	return o
}

// Write writes text. A terminal gets nothing that could change it: what users have stored, and what servers say of it, is
// text only.
func (o *output) Write(p []byte) (int, error) {
	if o.terminal {
		o.raw(visible(p))
	} else {
		o.raw(string(p))
	}
	return len(p), o.err
}

// raw writes text as it is, such as a sequence of our own for a terminal.
func (o *output) raw(text string) {
	if o.err == nil {
		_, err := io.WriteString(o.to, text)
		o.note(err)
	}
}

func (o *output) note(err error) {
	if err != nil {
		o.err = fmt.Errorf("cannot write the output: %w", err)
	}
}

// close ends the output. Some file systems say only then that a file has no room.
func (o *output) close() error {
	if f, ok := o.to.(*os.File); ok && o.err == nil && !o.terminal {
		o.note(f.Close())
	}
	return o.err
}

// printf writes what was asked for. An error counts at the end of the command.
func (c *call) printf(format string, args ...any) { _, _ = fmt.Fprintf(c.out, format, args...) }

// table writes lines of columns.
type table struct{ w *tabwriter.Writer }

func newTable(w io.Writer, columns ...string) table {
	t := table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	fmt.Fprintln(t.w, strings.Join(columns, "\t"))
	return t
}

// row writes a line. It escapes control characters also for a pipe, where they could forge rows and columns.
func (t table) row(cells ...any) {
	separators := strings.NewReplacer("\n", `\n`, "\t", `\t`)
	for i, cell := range cells {
		if i > 0 {
			fmt.Fprint(t.w, "\t")
		}
		fmt.Fprint(t.w, separators.Replace(visible(fmt.Append(nil, cell))))
	}
	fmt.Fprintln(t.w)
}

func (t table) end() error { return t.w.Flush() }

// visible replaces whatever could change a terminal by its name.
func visible(text []byte) string {
	var safe strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&safe, `\x%02x`, text[0])
		case r == '\n' || r == '\t' || unicode.IsGraphic(r):
			safe.WriteRune(r)
		default:
			safe.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
		text = text[size:]
	}
	return safe.String()
}

// working shows on the terminal that something takes long; done clears the line.
func (c *call) working(what string) (done func()) {
	if !c.errors.terminal {
		return func() {}
	}
	began, tick, stop := time.Now(), time.Tick(time.Second), make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		for {
			select {
			case <-tick:
				c.errors.raw("\r")
				_, _ = fmt.Fprintf(c.errors, "%s: %v", what, time.Since(began).Round(time.Second))
			case <-stop:
				c.errors.raw("\r\x1b[K")
				return
			}
		}
	})
	return func() { close(stop); showing.Wait() }
}

// bytesText writes a size as people read it.
func bytesText(n int64) string {
	size, unit := float64(n), "B"
	for _, next := range []string{"KB", "MB", "GB", "TB"} {
		if size < 1000 {
			break
		}
		size, unit = size/1000, next
	}
	return fmt.Sprintf("%.3g %s", size, unit)
}

// durationText writes a duration with three digits at most.
func durationText(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/1e6)
	case d < 10*time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(time.Second).String()
	case d < 48*time.Hour:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	default:
		return fmt.Sprintf("%dd", int(d.Hours()/24))
	}
}
