package cachectl

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// progressBar shows the progress of an import or export on a terminal. It is not safe for concurrent use.
type progressBar struct {
	to          *output // nil if there is no terminal
	rows        int
	done, total int64 // in any unit; total is 0 if unknown
	drawn       time.Time
	frames      int
}

const (
	barWidth    = 30
	barInterval = 200 * time.Millisecond
)

func newProgressBar(to *output, show bool) *progressBar {
	if !show || !to.terminal {
		to = nil
	}
	return &progressBar{to: to}
}

// addRow counts a row and redraws the bar if it is due.
func (p *progressBar) addRow() {
	if p.rows++; p.to == nil || time.Since(p.drawn) < barInterval {
		return
	}
	p.drawn = time.Now()
	p.frames++
	bar, percent := strings.Repeat(" ", p.frames%(barWidth-2))+"<=>", ""
	if p.total > 0 {
		done := min(p.done, p.total)
		bar, percent = strings.Repeat("=", int(done*barWidth/p.total)), fmt.Sprintf(" %d%%", done*100/p.total)
	}
	p.to.raw(fmt.Sprintf("\r[%-*s]%s %s\x1b[K", barWidth, bar, percent, plural(p.rows, "row")))
}

// clear removes the bar, before other output or at the end.
func (p *progressBar) clear() {
	if p.frames > 0 {
		p.to.raw("\r\x1b[K")
	}
}

// progressReader advances a bar by the bytes read.
type progressReader struct {
	io.Reader
	bar *progressBar
}

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bar.done += int64(n)
	return n, err
}
