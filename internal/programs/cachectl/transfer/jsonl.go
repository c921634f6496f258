package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"unicode/utf8"

	"github.com/distributedcache/cache/examples/client"
)

// The fields that only JSON Lines has. They match the output of cachectl get --json.
const (
	fieldKey      = fieldCount + iota // the escaped form of a key that is not UTF-8
	fieldEncoding                     // "base64" for a value that is not UTF-8
	fieldVersion                      // ignored
	jsonFieldCount
)

// jsonlReader reads rows from JSON Lines.
type jsonlReader struct {
	*file
	lines *bufio.Scanner
	line  int
	names []string // folded, by field
}

func newJSONLReader(f *file) *jsonlReader {
	r := &jsonlReader{file: f, lines: bufio.NewScanner(f.in)}
	r.lines.Buffer(make([]byte, headBytes), maxRowBytes)
	r.lines.Split(new(jsonlSplitter).split)
	for field := range fieldCount {
		r.names = append(r.names, foldName(f.name(field)))
	}
	r.names = append(r.names, "key", "encoding", "version")
	return r
}

func (r *jsonlReader) next() (Row, error) {
	for r.lines.Scan() {
		r.line++
		text := bytes.TrimSpace(bytes.TrimPrefix(r.lines.Bytes(), []byte(byteOrderMark)))
		if len(text) == 0 {
			continue
		}
		fields, err := r.fields(text)
		if err != nil {
			return Row{}, cmp.Or(r.lines.Err(), err) // a read error truncates the line
		}
		row := Row{Line: r.line}
		if err := r.fill(&row, &fields); err != nil {
			return row, row.reject(err)
		}
		return row, nil
	}
	if errors.Is(r.lines.Err(), bufio.ErrTooLong) {
		return Row{}, &InputError{r.line + 1, errRowTooLong}
	}
	return Row{}, cmp.Or(r.lines.Err(), io.EOF)
}

// fields returns the text of each field of a line, or nil for one that is absent or null.
func (r *jsonlReader) fields(text []byte) (fields [jsonFieldCount][]byte, err error) {
	if err := r.checkText(r.line, text); err != nil {
		return fields, err
	}
	if !json.Valid(text) {
		return fields, &InputError{r.line, explainSyntax(text)}
	}
	if text[0] != '{' {
		return fields, inputErrorf(r.line, "expected a JSON object")
	}
	var seen [jsonFieldCount]bool
	for rawName, raw := range members(text) {
		name, _ := jsonText(rawName) // an invalid name is unknown
		field := slices.Index(r.names, string(name))
		if field < 0 {
			field = slices.Index(r.names, foldName(string(name)))
		}
		switch {
		case field < 0:
			err = r.unknown(r.line, "field", string(name))
		case seen[field]:
			err = inputErrorf(r.line, "the field %q appears twice", name)
		case field != fieldValue && (raw[0] == '{' || raw[0] == '['):
			err = inputErrorf(r.line, "the field %q must be a string", name)
		default:
			seen[field] = true
			if fields[field], err = jsonText(raw); err != nil {
				err = inputErrorf(r.line, "field %q: %v", name, err)
			}
		}
		if err != nil {
			return fields, err
		}
	}
	for field, name := range r.given {
		if name != "" && !seen[field] {
			r.warnOnce(r.line, fmt.Sprintf("the field %q is missing", name))
		}
	}
	return fields, nil
}

// explainSyntax returns why a line is not valid JSON. It names the mistakes that scripts and editors commonly make.
func explainSyntax(text []byte) error {
	// The space is what the parser stops at if the line is cut off.
	err := json.Unmarshal(append(slices.Clip(text), ' '), new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok && syntax.Offset > 0 && syntax.Offset <= int64(len(text)) {
		before, rest := bytes.TrimSpace(text[:syntax.Offset-1]), text[syntax.Offset-1:]
		closes := rest[0] == '}' || rest[0] == ']'
		switch {
		case bytes.HasPrefix(rest, []byte("NaN")), bytes.HasPrefix(rest, []byte("Infinity")):
			return errors.New("JSON has no NaN or Infinity; put the value in quotes")
		case closes && bytes.HasSuffix(before, []byte(",")):
			return fmt.Errorf("JSON allows no comma before %q; remove it", rest[0])
		case string(rest) == "," && json.Valid(before):
			return errors.New("JSON Lines has no comma after an object; remove it")
		}
	}
	return fmt.Errorf("expected one JSON object per line: %w", json.Unmarshal(text, new(json.RawMessage)))
}

func (r *jsonlReader) fill(row *Row, fields *[jsonFieldCount][]byte) (err error) {
	row.Key = client.K(string(fields[fieldPrimary]), string(fields[fieldSecondary]))
	if fields[fieldKey] != nil && r.given[fieldPrimary] == "" {
		key, err := client.ParseKey(string(fields[fieldKey]))
		if err != nil {
			return fmt.Errorf("%w; if the field key holds the primary, pass --primary-column key", err)
		}
		if !row.Key.IsZero() && row.Key != key && isText(key) {
			return errors.New("the field key contradicts primary and secondary")
		}
		row.Key = key
	} else if fields[fieldPrimary] == nil {
		return fmt.Errorf("the field %q is missing or null", r.name(fieldPrimary))
	}
	if fields[fieldValue] == nil {
		return fmt.Errorf(`the field %q is missing or null; write "" for an empty value`, r.name(fieldValue))
	}
	switch encoding := string(fields[fieldEncoding]); encoding {
	case "":
		row.Value = bytes.Clone(fields[fieldValue])
	case "base64":
		if row.Value, err = base64.StdEncoding.AppendDecode(nil, fields[fieldValue]); err != nil {
			return fmt.Errorf("the value is not base64: %w", err)
		}
	default:
		return fmt.Errorf(`unknown encoding %.60q; expected "base64", or no encoding for text`, encoding)
	}
	row.ExpiresAt, err = parseExpiry(string(fields[fieldExpiresAt]), r.Zone)
	return err
}

// members yields the raw names and values of a valid JSON object. encoding/json would hide duplicate names.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		for i, start, depth := 1, 1, 0; i < len(object); i++ {
			switch c := object[i]; {
			case c == '"':
				for i++; object[i] != '"'; i++ {
					if object[i] == '\\' {
						i++
					}
				}
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth == 0 && c == ':':
				name, start = bytes.TrimSpace(object[start:i]), i+1
			case depth == 0 && (c == ',' || c == '}') && name != nil:
				if !yield(name, bytes.TrimSpace(object[start:i])) {
					return
				}
				start = i + 1
			}
		}
	}
}

// jsonText returns the contents of a JSON string, nil for null, and any other value as it is written, so 1.50 stays 1.50.
func jsonText(raw []byte) ([]byte, error) {
	switch {
	case string(raw) == "null":
		return nil, nil
	case raw[0] != '"':
		return raw, nil
	case bytes.IndexByte(raw, '\\') < 0:
		return raw[1 : len(raw)-1], nil
	}
	var s string
	if err := json.Unmarshal(raw, &s); err != nil {
		return nil, err
	}
	text, replacement := []byte(s), []byte("\ufffd")
	if n := bytes.Count(text, replacement); n > 0 { // encoding/json substitutes it for an unpaired surrogate
		escapes := bytes.ToLower(bytes.ReplaceAll(raw, []byte(`\\`), []byte(" ")))
		if n > bytes.Count(raw, replacement)+bytes.Count(escapes, []byte(`\ufffd`)) {
			return nil, errors.New("unpaired UTF-16 surrogate; use base64 for binary values")
		}
	}
	return text, nil
}

func isText(k client.Key) bool { return utf8.ValidString(k.Primary) && utf8.ValidString(k.Secondary) }

// jsonRow is an exported line.
type jsonRow struct {
	Primary   string  `json:"primary,omitempty"`
	Secondary *string `json:"secondary,omitempty"`
	Key       string  `json:"key,omitempty"`
	Value     string  `json:"value"`
	Encoding  string  `json:"encoding,omitempty"`
	ExpiresAt string  `json:"expires_at,omitempty"`
}

func newJSONRow(item client.Item) *jsonRow {
	row := &jsonRow{Value: string(item.Value), ExpiresAt: string(appendExpiry(nil, item))}
	if isText(item.Key) {
		row.Primary, row.Secondary = item.Key.Primary, &item.Key.Secondary
	} else {
		row.Key = item.Key.String()
	}
	if !utf8.Valid(item.Value) {
		row.Value, row.Encoding = base64.StdEncoding.EncodeToString(item.Value), "base64"
	}
	return row
}
