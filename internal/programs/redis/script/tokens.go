package script

import (
	"regexp"
	"strings"
)

// tokenPattern matches the next token of a valid script, but only the start of a long string or long comment.
var tokenPattern = regexp.MustCompile(`^(?s:\s+|(?:--)?\[=*\[|--[^\n]*|\.?\d[\d.]*(?:[eE][+-]?)?\w*|\w+|\.{1,3}|` +
	`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|.)`)

var escapePattern = regexp.MustCompile(`(?s)\\(?:\d{3}|.)`)

// syntaxState says what the tokens so far allow next.
type syntaxState uint8

const (
	stateOther      syntaxState = iota
	stateSeparated              // at the start of a block or after a separator
	stateCallable               // arguments can follow
	stateHeader                 // between "function" and its parameters
	stateBeforeName             // in the list after "local"
	stateAfterName
)

// tokenChecker rejects the syntax that gopher-lua accepts and Lua 5.1 does not.
type tokenChecker struct {
	state    syntaxState
	brackets []syntaxState // the state after each open bracket closes
	line     int
	lastLine int // on which the previous token ends
}

// checkTokens checks a script that gopher-lua has parsed. It reports errors by panicking.
func checkTokens(source string) {
	source = strings.NewReplacer("\r\n", "\n", "\n\r", "\n", "\r", "\n").Replace(source)
	c := tokenChecker{state: stateSeparated, line: 1}
	for source != "" {
		token := c.scan(source)
		source = source[len(token):]
		c.line += strings.Count(token, "\n")
		if token[0] > ' ' && !strings.HasPrefix(token, "--") {
			c.state = c.advance(token)
			c.lastLine = c.line
		}
	}
}

func (c *tokenChecker) scan(source string) string {
	// With a reader, the time of a match does not depend on the length of the rest.
	token := source[:tokenPattern.FindReaderIndex(strings.NewReader(source))[1]]
	opening := strings.TrimPrefix(token, "--")
	if len(opening) < 2 || opening[0] != '[' || strings.TrimLeft(opening[1:], "=") != "[" {
		return token
	}
	_, rest, _ := strings.Cut(source[len(token):], strings.ReplaceAll(opening, "[", "]"))
	return source[:len(source)-len(rest)]
}

// advance returns the state after token.
func (c *tokenChecker) advance(token string) syntaxState {
	switch token {
	case "(", "[", "{":
		return c.open(token)
	case ")", "]", "}":
		last := len(c.brackets) - 1
		state := c.brackets[last]
		c.brackets = c.brackets[:last]
		return state
	case ",", ";":
		if c.state == stateSeparated {
			failSyntax(c.line, "unexpected symbol near '%s'", token)
		}
		if token == "," && c.state == stateAfterName {
			return stateBeforeName
		}
		return stateSeparated
	case "do", "then", "else", "repeat":
		return stateSeparated
	case "and", "break", "elseif", "end", "false", "for", "if", "in", "nil", "not", "or", "return", "true", "until", "while":
		return stateOther
	case "function":
		return stateHeader
	case "local":
		return stateBeforeName
	}
	switch first := token[0]; {
	case c.state == stateHeader:
		return stateHeader
	case c.state == stateBeforeName:
		return stateAfterName
	case first == '"' || first == '\'':
		c.checkEscapes(token)
		return c.afterLiteral()
	case first == '[':
		return c.afterLiteral()
	case first == '_' || inNamedClass('a', first):
		return stateCallable
	case strings.ContainsAny(token, "0123456789"):
		// gopher-lua would split a hexadecimal number at its exponent.
		if _, ok := parseNumber(token); !ok || strings.ContainsAny(token, "pP") {
			failSyntax(c.line, "malformed number near '%s'", token)
		}
	}
	return stateOther
}

// afterLiteral returns the state after a string or table, which can be the argument of a call.
func (c *tokenChecker) afterLiteral() syntaxState {
	if c.state == stateCallable {
		return stateCallable
	}
	return stateOther
}

func (c *tokenChecker) open(bracket string) syntaxState {
	after := stateCallable
	switch {
	case c.state == stateHeader:
		after = stateSeparated
	case bracket == "{":
		after = c.afterLiteral()
	case bracket == "(" && c.state == stateCallable && c.line != c.lastLine:
		failSyntax(c.line, "ambiguous syntax (function call x new statement) near '('")
	}
	c.brackets = append(c.brackets, after)
	return stateOther
}

func (c *tokenChecker) checkEscapes(literal string) {
	const largest = `\255`
	for _, escape := range escapePattern.FindAllString(literal, -1) {
		if len(escape) == len(largest) && escape > largest && escape <= `\999` {
			failSyntax(c.line, "escape sequence too large near '%s'", escape)
		}
	}
}
