package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"

	"github.com/distributedcache/cache/examples/client"
)

// collect formats rows as "primary|secondary|value|expiry".
func collect(rows iter.Seq2[Row, error]) (got []string, _ error) {
	for row, err := range rows {
		if err != nil {
			return got, err
		}
		expires := appendExpiry(nil, client.Item{ExpiresAt: row.ExpiresAt})
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", row.Key.Primary, row.Key.Secondary, row.Value, expires))
	}
	return got, nil
}

func readText(text string, o FileOptions) (rows []string, warnings string, err error) {
	o.Warn = func(message string) { warnings += message + "\n" }
	rows, err = collect(ReadFile(strings.NewReader(text), o))
	return rows, warnings, err
}

func encode(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	encoded, err := e.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func TestFilesAsTheyAreSaved(t *testing.T) {
	const plain = "primary,secondary,value,expires_at\n张伟,zip,00420,\nb,,1.50,2040-01-31T18:00:00Z\n"
	const jsonl = `{"primary":"张伟","secondary":"zip","value":"00420"}` + "\n" + `{"primary":"b","value":1.50,"expires_at":"2040-01-31T18:00:00Z"}`
	want := []string{"张伟|zip|00420|", "b||1.50|2040-01-31T18:00:00Z"}
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plain) }
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	for name, tc := range map[string]struct {
		text, warning string
		o             FileOptions
	}{
		"plain":           {text: plain},
		"no last newline": {text: strings.TrimSpace(plain)},
		"BOM and CRLF":    {text: "\ufeff" + replace("\n", "\r\n")},
		"CR":              {text: replace("\n", "\r")},
		"semicolons":      {text: replace(",", ";")},
		"Unicode text":    {text: encode(t, utf16, replace(",", "\t", "\n", "\r\n"))},
		"UTF-16BE":        {text: encode(t, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), plain)},
		"GB18030":         {text: encode(t, simplifiedchinese.GB18030, plain), o: FileOptions{Encoding: simplifiedchinese.GB18030}},
		"empty rows":      {text: "\n,,,\n" + replace("\n", "\n\n,,,\n")},
		"empty columns":   {text: replace("\n", ",,\n")},
		"short row":       {text: replace("00420,", "00420"), warning: "line 2: a row has fewer cells"},
		"title":           {text: "\"Q1\" customers; draft\n\n" + plain, warning: "line 3: ignoring the text above"},
		"sep line":        {text: "sep=;\n" + replace(",", ";"), warning: "line 2: ignoring the text above"},
		"padding":         {text: replace(",", " , ", "00420", `"00420"`), warning: "spaces around"},
		"tab after quote": {text: replace("00420", "\"00420\"\t", "expires_at", "\"expires_at\"\t", "1.50", "\"1.50\" \t")},
		"quotes and tabs": {text: replace(",", "\t", "00420", `"00420" `, "zip", `"zip"`)},
		"concatenated":    {text: replace("b,,", "\ufeffprimary,secondary,value,expires_at\nb,,"), warning: "line 3: ignoring a repeated header"},
		"offset":          {text: replace("2040-01-31T18:00:00Z", "2040-02-01 02:00:00+08")},
		"local time":      {text: replace("2040-01-31T18:00:00Z", "2040/2/1 2:00"), o: FileOptions{Zone: time.FixedZone("", 8*3600)}},
		"named columns":   {text: replace("primary", "客户", "value", "Text"), o: FileOptions{Primary: "客户", Value: "text"}},
		"order and case": {
			text: "Value,Note,Expires At,SECONDARY,Primary\n00420,x,,zip,张伟\n1.50,y,2040-01-31T18:00:00Z,,b\n", warning: `ignoring column "Note"`,
		},
		"JSONL":                          {text: jsonl},
		"JSONL of Windows":               {text: encode(t, utf16, strings.ReplaceAll(jsonl, "\n", "\r\n\r\n"))},
		"JSONL with CR":                  {text: strings.ReplaceAll(jsonl, "\n", "\r") + "\r"},
		"JSONL with mixed line endings":  {text: "\r" + strings.ReplaceAll(jsonl, "\n", " \r\r\n\n\r")},
		"JSONL with CR inside an object": {text: strings.NewReplacer(`,"`, ",\r\"", "}", "\r}").Replace(jsonl)},
		"JSONL with more": {
			text: strings.ReplaceAll(jsonl, `{"primary"`, `{ "x": {"a":["}",2]}, "version": 7, "Primary" `), o: FileOptions{IgnoreUnknown: true},
			warning: `ignoring field "x"`,
		},
	} {
		got, warnings, err := readText(tc.text, tc.o)
		if err != nil || !slices.Equal(got, want) || !strings.Contains(warnings, tc.warning) || tc.warning == "" && warnings != "" {
			t.Errorf("%s: rows %q, warnings %q, error %v", name, got, warnings, err)
		}
	}
}

func TestBadInputHasItsLineAndCause(t *testing.T) {
	const head, first = "primary,secondary,value,expires_at\r\na,b,\"two\r\nlines\",\r\n", `{"primary":"a","value":""}` + "\n\n"
	for text, want := range map[string]string{
		head + "a,b,1,5,\n":                                `line 4: expiry time "5": expected`,
		"primary,value\na,1,5\n":                           `line 2: the row has 3 cells`,
		head + "a,b\n":                                     `line 4: the row has only 2`,
		head + "a,b,cut of":                                `line 4: the row has only 3`,
		head + "a,b,\"open,\nc,d,e,\n":                     `line 4: a quoted cell has no closing quote`,
		head + "a,b,\"5\" disk\",\n":                       `line 4: text follows a closing quote`,
		head + "a,b,\xd5\xc5,\n":                           `line 4: invalid UTF-8; specify the file's encoding, such as --encoding gb18030`,
		head + "a,\xc3,\xa9,\n":                            `line 4: invalid UTF-8`,
		"title\n\xd5\xc5,value\na,b\n":                     `line 2: invalid UTF-8`,
		"\xff\xfe{\x00\x00\xd8}\x00":                       `line 1: the text is invalid in the file's encoding`,
		head + "a,b,c,01/02/2040\n":                        `line 4: expiry time "01/02/2040": expected`,
		head + "a,b,c,51166\n":                             `line 4: expiry time "51166": expected`,
		head + "a,b,c,2040-01-02 10:00\n":                  `line 4: expiry time "2040-01-02 10:00" has no time zone`,
		"primary,secundary,value\n":                        `line 1: unknown column "secundary"`,
		"primary,value,Value\n":                            `line 1: the header has the column "value" twice`,
		"a,b,c\n":                                          `line 1: found no header`,
		"// comment\n" + first:                             `line 1: JSON Lines must have only objects`,
		"PK\x03\x04":                                       `save the sheet as CSV`,
		"[\n {}]":                                          `line 1: the input is a JSON array`,
		first + `{"primary":"a","value":"cut`:              `line 3: expected one JSON object per line`,
		first + `{"primary":"a","value":NaN}`:              `line 3: JSON has no NaN or Infinity`,
		first + `{"primary":"a","value":[-Infinity]}`:      `line 3: JSON has no NaN or Infinity`,
		first + `{"primary":"a","value":"", }`:             `line 3: JSON allows no comma before '}'`,
		first + `{"primary":"a","value":[1,]}`:             `line 3: JSON allows no comma before ']'`,
		first + `{"primary":"a","value":""},`:              `line 3: JSON Lines has no comma after an object`,
		first + `{"primary":"a","value":"x,}`:              `line 3: expected one JSON object per line`,
		first + `{"primary":"a",`:                          `line 3: expected one JSON object per line`,
		first + `"text"`:                                   `line 3: expected a JSON object`,
		first + `{"primary":"a","value":null}`:             `line 3: the field "value" is missing or null`,
		first + `{"value":""}`:                             `line 3: the field "primary" is missing`,
		first + `{"primary":["a"],"value":""}`:             `line 3: the field "primary" must be a string`,
		first + `{"primary":"a","value":"","ttl":5}`:       `line 3: unknown field "ttl"`,
		first + `{"primary":"a","value":"","Value":""}`:    `line 3: the field "Value" appears twice`,
		first + `{"primary":"a","value":"\\ufffd\ud800"}`:  `line 3: field "value": unpaired UTF-16 surrogate`,
		first + `{"key":"a:","value":"","encoding":"hex"}`: `line 3: unknown encoding "hex"`,
		first + `{"key":"a:","primary":"b","value":""}`:    `line 3: the field key contradicts`,
	} {
		_, _, err := readText(text, FileOptions{})
		if _, ok := errors.AsType[*InputError](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %s", text, err, want)
		}
	}
}

// A file gives the same rows, warnings and error with each line ending.
func TestLineEndingsAreEquivalent(t *testing.T) {
	const row = `{"primary":"a","value":"}\\\"{"}` + "\n"
	for name, tc := range map[string]struct {
		text string
		o    FileOptions
	}{
		"many rows":          {text: strings.Repeat(row+"\n", 3*headBytes/len(row)) + "x\n"},
		"a long row":         {text: `{"primary":"a","value":["` + strings.Repeat("x", 2*headBytes) + `",{},[{}]]}` + "\n" + row},
		"an open string":     {text: row + `{"primary":"a","value":"cut` + "\n" + row},
		"an open escape":     {text: row + `{"primary":"a","value":"cut\` + "\n" + row},
		"an open object":     {text: row + `{"primary":"a","value":""` + "\n" + row},
		"an extra brace":     {text: row + `{"primary":"a","value":""}}` + "\n" + row},
		"a comment":          {text: "// comment\n" + row},
		"invalid UTF-8":      {text: row + row + "{\"primary\":\"\xd5\xc5\"}\n"},
		"UTF-8 as GB, JSONL": {text: `{"primary":"张伟","value":""}` + "\n", o: FileOptions{Encoding: simplifiedchinese.GB18030}},
		"UTF-8 as GB, CSV":   {text: "primary,value\n张伟,1\n", o: FileOptions{Encoding: simplifiedchinese.GB18030}},
	} {
		read := func(ending string) (rows []string, messages string) {
			rows, warnings, err := readText(strings.ReplaceAll(tc.text, "\n", ending), tc.o)
			message := fmt.Sprint(err)
			if before, _, found := strings.Cut(message, "one JSON object per line"); found { // the parser's own words may differ
				message = before
			}
			return rows, warnings + message
		}
		wantRows, want := read("\n")
		for _, ending := range []string{"\r\n", "\r"} {
			if rows, got := read(ending); !slices.Equal(rows, wantRows) || got != want {
				t.Errorf("%s with %q: %d rows and %q, want %d and %q", name, ending, len(rows), got, len(wantRows), want)
			}
		}
	}
}

func TestReadErrorDoesNotEndARow(t *testing.T) {
	broken := errors.New("broken")
	for _, start := range []string{"primary,value\na,", `{"primary":"a","value":"`} {
		in := io.MultiReader(strings.NewReader(start+strings.Repeat("x", 2*headBytes)), iotest.ErrReader(broken))
		if rows, err := collect(ReadFile(in, FileOptions{})); len(rows) > 0 || !errors.Is(err, broken) {
			t.Errorf("%q: %d rows, error %v", start, len(rows), err)
		}
	}
}

func export(o ExportOptions, items ...client.Item) (string, error) {
	var out bytes.Buffer
	_, err := Export(&out, func(yield func(client.Item, error) bool) {
		_ = slices.ContainsFunc(items, func(item client.Item) bool { return !yield(item, nil) })
	}, o)
	return out.String(), err
}

func TestExportedBytes(t *testing.T) {
	item := func(p, s, v string) client.Item { return client.Item{Key: client.K(p, s), Value: []byte(v)} }
	expiring := item("a", "", "00420")
	expiring.ExpiresAt = time.Date(2040, 1, 31, 18, 0, 0, 1000, time.UTC)
	got, err := export(ExportOptions{}, expiring, item("\xff", "s", "\xfe"))
	if want := `{"primary":"a","secondary":"","value":"00420","expires_at":"2040-01-31T18:00:00.000001Z"}
{"key":"%FF:s","value":"/g==","encoding":"base64"}
`; got != want || err != nil {
		t.Errorf("JSONL: %s%v", got, err)
	}
	got, err = export(ExportOptions{Format: CSV}, expiring, item("=1+1", "@a", "-30"), item(" +1", "'=1", "'a"), item("\t1", "＝1", `"`), item("b", "", "\xff"))
	if want := `primary,secondary,value,expires_at
a,,00420,2040-01-31T18:00:00.000001Z
"'=1+1","'@a",-30,
"' +1","''=1",'a,
"'	1","'＝1","""",
`; got != want || err == nil || !strings.Contains(err.Error(), "--format jsonl") {
		t.Errorf("CSV: %s%v", got, err)
	}
}

func TestNumbersAreExportedWithoutAGuard(t *testing.T) {
	for guarded, values := range map[bool][]string{
		false: {"-30", "+30", "-0.02", "-.5", "-1e-7", "-1,5", "-1,234.56", "-1.234,56", "-12,34,567"},
		true:  {"-", "-1+2", "-1-1", "--1", "-A1", "-E1", "-Inf", "-1e", "-1.2.3", "-1\n=2", "\t-1", "=1", "－1"},
	} {
		for _, value := range values {
			text, err := export(ExportOptions{Format: CSV}, client.Item{Key: client.K("a", ""), Value: []byte(value)})
			if err != nil || strings.Contains(text, "'") != guarded {
				t.Errorf("%q is exported as %q, error %v", value, text, err)
			}
			released := "primary,secondary,value,expires_at\na,,\"'" + value + "\",\n" // as 0.2.0 writes it
			for _, text := range []string{text, released} {
				if got, _, err := readText(text, FileOptions{}); err != nil || !slices.Equal(got, []string{"a||" + value + "|"}) {
					t.Errorf("%q reads as %q, error %v", text, got, err)
				}
			}
		}
	}
}

// In GBK, 卢平 is also valid UTF-8, while 张伟 is not.
func TestWrongEncodingYieldsNoGarbledRow(t *testing.T) {
	for header, format := range map[string]string{"primary,value\n": "%s,1\n", "\n": `{"primary":"%s","value":1}` + "\n"} {
		for _, n := range []int{1, headBytes / 4} {
			ascii := strings.Repeat(fmt.Sprintf(format, "ann"), n)
			text := header + ascii + fmt.Sprintf(format, "卢平") + ascii + fmt.Sprintf(format, "张伟")
			rows, _, err := readText(encode(t, simplifiedchinese.GBK, text), FileOptions{})
			want := fmt.Sprintf("line %d: the text may be misread, because line %d is invalid UTF-8", n+2, 2*n+3)
			if len(rows) != n || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%d rows, error %v; want %d and %s", len(rows), err, n, want)
			}
		}
	}
}

func TestLookaheadMayEndWithinACharacter(t *testing.T) {
	for shift := range 2 {
		text := strings.Repeat("a", shift) + strings.Repeat("张", (lookaheadBytes+headBytes)/3)
		r := utf8Lookahead{in: strings.NewReader(text)}
		if got, err := io.ReadAll(&r); string(got) != text || err != nil || r.invalidLine != 0 {
			t.Errorf("%d of %d bytes, invalid line %d, error %v", len(got), len(text), r.invalidLine, err)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	for _, s := range []string{"a", " ", "'", "''", "' ", "'=1", "=1", "-30", "'-30", "-1,5", "a\r\nb\r", "\"", "a,b;c\t|", "\x00", "\ufeff", "\ufffd\n", "\xff", "\u2028", `\ud800`, "primary"} {
		f.Add(s, s, []byte(s), uint32(0))
		f.Add(s, "", []byte{}, uint32(123456789))
	}
	f.Fuzz(func(t *testing.T, primary, secondary string, value []byte, micros uint32) {
		item := client.Item{Key: client.K(primary, secondary), Value: value}
		if item.Key.Validate() != nil || isInternal(item.Key) {
			t.Skip("not a valid key")
		}
		if micros > 0 {
			item.ExpiresAt = time.UnixMicro(2e15 + int64(micros))
		}
		want := fmt.Sprintf("%s|%s|%s|%s", primary, secondary, value, appendExpiry(nil, item))
		for _, o := range []ExportOptions{{}, {Format: CSV}, {Format: CSV, Delimiter: '\t', BOM: true}} {
			text, err := export(o, item)
			if err != nil && o.Format == CSV && strings.ToValidUTF8(want, "") != want {
				continue
			}
			if got, _, readErr := readText(text, FileOptions{}); err != nil || readErr != nil || !slices.Equal(got, []string{want}) {
				t.Errorf("%q reads as %q, want %q; errors %v, %v", text, got, want, err, readErr)
			}
		}
	})
}

func FuzzReadFile(f *testing.F) {
	f.Add("title\nprimary;value\n\"a\"\"\";b\r")
	f.Add(`{"primary":"a\"","value":{"b":[1]},"expires_at":null}`)
	f.Add("{}")
	f.Add("{\"primary\":\r\"a\",\"value\":1}\r{\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		if _, _, err := readText(text, FileOptions{}); err != nil && !errors.As(err, new(*InputError)) {
			t.Errorf("untyped error %v", err)
		}
	})
}
