package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// directive is a conversion of string.format, with the meaning that it has in C.
type directive struct {
	flags     string
	width     int
	precision int // -1 if there is none
	verb      string
}

func format(m *machine, args arguments) {
	b, rest := builder{m: m}, args.text(1)
	for n := 2; ; {
		m.step(1)
		literal, after, found := strings.Cut(rest, "%")
		b.add(literal)
		if !found {
			m.push(b.out.String())
			return
		}
		if strings.HasPrefix(after, "%") {
			b.add("%")
			rest = after[1:]
			continue
		}
		if n > args.count() {
			args.fail(n, "no value")
		}
		var d directive
		d, rest = m.parseDirective(after)
		b.add(d.convert(args, n))
		n++
	}
}

// parseDirective reads what follows a percent sign.
func (m *machine) parseDirective(s string) (d directive, rest string) {
	rest = strings.TrimLeft(s, "-+ #0")
	d.flags = s[:len(s)-len(rest)]
	if len(d.flags) > 5 {
		m.failCaller("invalid format (repeated flags)")
	}
	d.width, rest = m.parseWidth(rest)
	d.precision = -1
	if after, ok := strings.CutPrefix(rest, "."); ok {
		d.precision, rest = m.parseWidth(after)
	}
	d.verb = rest[:min(1, len(rest))]
	return d, rest[len(d.verb):]
}

func (m *machine) parseWidth(s string) (width int, rest string) {
	rest = strings.TrimLeft(s, "0123456789")
	digits := s[:len(s)-len(rest)]
	if len(digits) > 2 {
		m.failCaller("invalid format (width or precision too long)")
	}
	for _, digit := range digits {
		width = 10*width + int(digit-'0')
	}
	return width, rest
}

func (d directive) has(flag string) bool { return strings.Contains(d.flags, flag) }

func (d directive) convert(args arguments, n int) string {
	switch d.verb {
	case "d", "i":
		digits, negative := strings.CutPrefix(strconv.FormatInt(toInteger(args.number(n)), 10), "-")
		return d.pad(d.sign(negative), d.extend(digits), d.precision < 0)
	case "o", "u", "x", "X":
		return d.unsigned(args.number(n))
	case "e", "E", "f", "g", "G":
		return d.float(args.number(n))
	case "c":
		code := toInteger(args.number(n))
		if code != int64(int32(code)) {
			code = 0
		}
		return beforeNUL(d.pad("", string([]byte{byte(code)}), false))
	case "s":
		return d.text(args.text(n))
	case "q":
		const worstGrowth = 3
		s := args.text(n)
		args.m.charge(worstGrowth * strings.Count(s, "\x00"))
		return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace(s) + `"`
	}
	args.m.failCaller("invalid option '%%%s' to 'format'", beforeNUL(d.verb))
	return ""
}

func (d directive) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.has("+"):
		return "+"
	case d.has(" "):
		return " "
	}
	return ""
}

// extend applies the precision of an integer, which is its least number of digits.
func (d directive) extend(digits string) string {
	if d.precision == 0 && digits == "0" {
		return ""
	}
	return strings.Repeat("0", max(d.precision-len(digits), 0)) + digits
}

// pad applies the width.
func (d directive) pad(prefix, body string, zerosAllowed bool) string {
	missing := max(d.width-len(prefix)-len(body), 0)
	switch {
	case d.has("-"):
		return prefix + body + strings.Repeat(" ", missing)
	case d.has("0") && zerosAllowed:
		return prefix + strings.Repeat("0", missing) + body
	}
	return strings.Repeat(" ", missing) + prefix + body
}

func (d directive) unsigned(f float64) string {
	n := toUnsigned(f)
	digits := d.extend(fmt.Sprintf("%"+strings.Replace(d.verb, "u", "d", 1), n))
	prefix := ""
	switch {
	case !d.has("#"):
	case d.verb == "o" && !strings.HasPrefix(digits, "0"):
		prefix = "0"
	case strings.EqualFold(d.verb, "x") && n != 0:
		prefix = "0" + d.verb
	}
	return d.pad(prefix, digits, d.precision < 0)
}

func (d directive) float(f float64) string {
	if d.precision < 0 {
		d.precision = 6
	}
	var digits string
	switch {
	case !isFinite(f):
		digits = formatNumber(math.Abs(f))
	case d.has("#"):
		digits = fmt.Sprintf("%#.*"+d.verb, d.precision, math.Abs(f))
	default:
		digits = strconv.FormatFloat(math.Abs(f), d.verb[0], d.precision, 64)
	}
	if d.verb == "E" || d.verb == "G" {
		digits = strings.ToUpper(digits)
	}
	return d.pad(d.sign(math.Signbit(f)), digits, isFinite(f))
}

func (d directive) text(s string) string {
	const unformatted = 100 // Lua does not pass a string of this length to C
	if d.precision >= 0 {
		s = s[:min(d.precision, len(s))]
	} else if len(s) >= unformatted {
		return s
	}
	return d.pad("", beforeNUL(s), false)
}
