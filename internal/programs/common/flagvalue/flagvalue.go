// Package flagvalue parses the values of command-line flags: addresses, paths, durations and lists. The server and cachectl
// share it, so that both accept the same syntax.
package flagvalue

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Of returns the value of a flag that parse reads. The flag keeps what parse returns, also with an error.
func Of[T any](to *T, parse func(string) (T, error)) flag.Value { return &value[T]{to, parse} }

type value[T any] struct {
	to    *T // nil in the zero value, which package flag compares defaults with
	parse func(string) (T, error)
}

// String implements flag.Value.
func (v *value[T]) String() string {
	if v.to == nil {
		return fmt.Sprint(*new(T))
	}
	return fmt.Sprint(*v.to)
}

// Set implements flag.Value.
func (v *value[T]) Set(s string) (err error) {
	*v.to, err = v.parse(s)
	return err
}

// Text returns the value of a flag that is a text, which parse has to be able to read.
func Text[T any](to *string, parse func(string) (T, error)) flag.Value {
	return Of(to, func(s string) (string, error) {
		_, err := parse(s)
		return s, err
	})
}

// Path returns the value of a flag that is a path, by default standard.
func Path(to *string, standard string) flag.Value {
	*to = standard
	return Of(to, func(s string) (string, error) { return s, CheckPath("", s) })
}

// CheckPath refuses a path from dir that only a shell makes a good one of: a directory named ~ or ${HOME} would be
// made. One that is there already may have data. It also refuses a URL, which would name a local directory too.
func CheckPath(dir, p string) error {
	if urlPrefix.MatchString(p) {
		return fmt.Errorf("%s is a URL, which is not supported here; use a local path or a mounted file system", p)
	}
	at, why := unread(p)
	if why == "" {
		return nil
	}
	end := len(p)
	if i := strings.IndexAny(p[at:], `/\`); i >= 0 {
		end = at + i
	}
	there := p[:end]
	if !filepath.IsAbs(p) {
		there = filepath.Join(dir, there)
	}
	if _, err := os.Stat(there); err == nil {
		return nil
	}
	return fmt.Errorf("%s: use the full path instead of %s", why, p)
}

// urlPrefix matches "s3://" and "host:/", but not a Windows drive.
var urlPrefix = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]+:/`)

// Paths returns the value of a flag that is a comma-separated list of paths.
func Paths(to *string) flag.Value {
	return Of(to, func(s string) (string, error) {
		var err error
		for _, p := range List(s) {
			err = cmp.Or(err, CheckPath("", p))
		}
		return s, err
	})
}

// unread returns where a path has what a shell would have taken out, and why that is still there; "" if it has nothing of
// that kind.
func unread(p string) (at int, why string) {
	if strings.HasPrefix(p, "~") {
		return 0, "~ is expanded only by a shell, and not after ="
	}
	if strings.HasPrefix(p, `"`) || strings.HasPrefix(p, "'") {
		return 0, "quotes are removed only by a shell"
	}
	for _, variable := range []string{"${", "$("} {
		if at = strings.Index(p, variable); at >= 0 {
			return at, "variables are expanded only by a shell"
		}
	}
	if at = strings.IndexFunc(p, unicode.IsControl); at >= 0 {
		return at, fmt.Sprintf("the path contains the character %q (CRLF line endings?)", p[at])
	}
	return 0, ""
}

// Address returns the value of a flag that is an address to listen on. port says which setting has its port.
func Address(to *string, port string) flag.Value {
	return Of(to, func(s string) (string, error) {
		if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
			return *to, errors.New("expected an IPv6 address without brackets, such as :: or fd00::1")
		}
		if _, _, err := net.SplitHostPort(s); err == nil || strings.ContainsAny(s, "[]/") {
			return *to, fmt.Errorf("expected an address without a port, such as 127.0.0.1 or ::1; set the port with %s", port)
		}
		return s, nil
	})
}

// Host returns one spelling for all that mean the same name or IP address, to compare hosts by.
func Host(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(host)
}

// Duration returns the value of a flag that is a duration, by default standard. -1 is one too, for what a negative
// value turns off.
func Duration(to *time.Duration, standard time.Duration) flag.Value {
	*to = standard
	return Of(to, func(s string) (time.Duration, error) {
		if s == "-1" {
			return -1, nil
		}
		return ParseDuration(s)
	})
}

// ParseDuration reads what time.ParseDuration does, and days.
func ParseDuration(s string) (time.Duration, error) {
	const day = 24 * time.Hour
	days, rest, given := strings.Cut(s, "d")
	if !given {
		days, rest = "0", s
	}
	n, daysErr := strconv.ParseUint(days, 10, 64)
	d, err := time.ParseDuration(cmp.Or(rest, "0"))
	if s == "" || daysErr != nil || err != nil || n > uint64(math.MaxInt64/day) || n > 0 && (d < 0 || d+time.Duration(n)*day < 0) {
		return 0, errors.New("expected a duration such as 500ms, 30s, 24h or 7d")
	}
	return d + time.Duration(n)*day, nil
}

// List returns the elements of a list with commas between. Spaces around them do not count.
func List(s string) []string {
	if s == "" {
		return nil
	}
	elements := strings.Split(s, ",")
	for i := range elements {
		elements[i] = strings.TrimSpace(elements[i])
	}
	return elements
}

// TakesValue reports whether an argument is a flag whose value is the next argument.
func TakesValue(fs *flag.FlagSet, arg string) bool {
	f := fs.Lookup(strings.TrimLeft(arg, "-"))
	if f == nil || !strings.HasPrefix(arg, "-") {
		return false
	}
	b, ok := f.Value.(interface{ IsBoolFlag() bool })
	return !ok || !b.IsBoolFlag()
}

// Swallowed returns an error if a flag among the arguments that were just parsed has the next flag for its value. In
// "--dir $DIR --auth" with no DIR, --auth would name a directory, and not count.
func Swallowed(fs *flag.FlagSet, args []string) error {
	for args = args[:len(args)-fs.NArg()]; len(args) > 1; args = args[1:] {
		if !TakesValue(fs, args[0]) {
			continue
		}
		if name, _, _ := strings.Cut(strings.TrimLeft(args[1], "-"), "="); strings.HasPrefix(args[1], "--") && fs.Lookup(name) != nil {
			return fmt.Errorf("--%s has no value: it is followed by the flag --%s", strings.TrimLeft(args[0], "-"), name)
		}
		args = args[1:]
	}
	return nil
}
