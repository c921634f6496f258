package main

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// cell is a place in a table.
type cell struct {
	row    string
	column string
}

// round has one measurement of each cell, except for those that failed.
type round map[cell]float64

// column is a column of measurements, or of the ratios of two others within each round.
type column struct {
	title  string
	of     string
	over   string
	factor float64              // multiplies a ratio
	format func(float64) string // nil is twoDigits
}

func ratio(of, over string) column {
	return column{title: of + " / " + over, of: of, over: over, factor: 1}
}

// failedCalls returns a column that counts calls exactly.
func failedCalls(title string) column {
	return column{title: title, format: func(x float64) string { return strconv.FormatFloat(x, 'f', -1, 64) }}
}

// values returns the column's figures for a row, from the rounds that have them.
func (c column) values(rounds []round, row string) (values []float64) {
	for _, r := range rounds {
		if value, measured := r[cell{row, c.title}]; measured {
			values = append(values, value)
		} else if of, over := r[cell{row, c.of}], r[cell{row, c.over}]; of > 0 && over > 0 {
			values = append(values, c.factor*of/over)
		}
	}
	return values
}

// table returns the part's results as Markdown.
func (p part) table(rounds []round) string {
	var text strings.Builder
	fmt.Fprintf(&text, "| %s |", p.unit)
	for _, c := range p.columns {
		fmt.Fprintf(&text, " %s |", c.title)
	}
	fmt.Fprintf(&text, "\n|---|%s\n", strings.Repeat("--:|", len(p.columns)))
	for _, row := range p.rows {
		fmt.Fprintf(&text, "| %s |", row)
		for _, c := range p.columns {
			fmt.Fprintf(&text, " %s |", c.summary(c.values(rounds, row), len(rounds)))
		}
		text.WriteString("\n")
	}
	return text.String()
}

// summary formats the median and range, and says so if runs are missing.
func (c column) summary(values []float64, rounds int) string {
	n := len(values)
	if n == 0 {
		return "-"
	}
	slices.Sort(values)
	median := (values[(n-1)/2] + values[n/2]) / 2
	format := c.format
	if format == nil {
		format = twoDigits
	}
	text := fmt.Sprintf("**%s** (%s–%s)", format(median), format(values[0]), format(values[n-1]))
	if n < rounds {
		text += fmt.Sprintf(", %d of %d runs", n, rounds)
	}
	return text
}

// twoDigits formats a figure with two significant digits.
func twoDigits(x float64) string {
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'e', 1, 64), 64) // it parses what it has formatted
	if x > 0 && x < 10 {
		return fmt.Sprintf("%#.2g", x)
	}
	text := strconv.Itoa(int(math.Round(x)))
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// updatePage replaces the text between the markers of a part.
func updatePage(file, name, table string) error {
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	begin := "<!-- measured: " + name + " -->"
	end := "<!-- end: " + name + " -->"
	before, rest, _ := strings.Cut(string(page), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return fmt.Errorf("%s lacks the markers %s and %s", file, begin, end)
	}
	return os.WriteFile(file, []byte(before+begin+"\n\n"+table+"\n"+end+after), 0o644)
}
