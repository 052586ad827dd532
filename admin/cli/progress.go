package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/streambus/streambus/admin/operations"
)

// Progress shows how much of a long task is done: as a bar on a terminal, and else as a line every few seconds. A nil Progress
// shows nothing, so callers need not check for it. Its methods are safe for concurrent use.
type Progress struct {
	w        io.Writer
	unit     string        // "records", "B"
	interval time.Duration // between two updates
	terminal bool
	now      func() time.Time

	mu     sync.Mutex // guards the fields below
	total  int64      // 0: unknown
	done   int64
	begun  time.Time
	drawn  time.Time
	length int // of the line on the terminal
}

// How often a bar and a plain line are written.
const (
	barInterval  = 100 * time.Millisecond
	lineInterval = 5 * time.Second
)

// NewProgress starts to report to w. total is the amount of work in units; 0 if it is unknown. Amounts of the unit "B" are printed as
// sizes.
func NewProgress(w io.Writer, unit string, total int64) *Progress {
	p := &Progress{w: w, unit: unit, total: total, now: time.Now, terminal: CanRedraw(w), interval: lineInterval}
	if p.terminal {
		p.interval = barInterval
	}
	p.begun = p.now()
	p.drawn = p.begun
	return p
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// CanRedraw reports whether w is a terminal that can overwrite a line.
func CanRedraw(w io.Writer) bool { return IsTerminal(w) && os.Getenv("TERM") != "dumb" }

// Add records that n more units are done.
func (p *Progress) Add(n int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.set(p.done+n, p.total)
}

// Set records how much is done. A total of 0 does not change the total.
func (p *Progress) Set(done, total int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.set(done, max(total, p.total))
}

func (p *Progress) set(done, total int64) {
	p.done, p.total = done, total
	now := p.now()
	if now.Sub(p.drawn) < p.interval {
		return
	}
	p.drawn = now
	p.draw(now)
}

// Done ends the report and removes the bar, so that only the result remains on the terminal.
func (p *Progress) Done() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.length > 0 {
		fmt.Fprintf(p.w, "\r%s\r", strings.Repeat(" ", p.length))
		p.length = 0
	}
}

func (p *Progress) draw(now time.Time) {
	line := p.line(now)
	if !p.terminal {
		fmt.Fprintln(p.w, line)
		return
	}
	pad := max(0, p.length-len(line))
	p.length = len(line)
	fmt.Fprintf(p.w, "\r%s%s", line, strings.Repeat(" ", pad))
}

// barWidth is the width of the bar. With the text after it the line fits into 80 columns.
const barWidth = 20

// Bar draws a bar for a part between 0 and 1.
func Bar(part float64) string {
	full := int(max(0, min(1, part)) * barWidth)
	return "[" + strings.Repeat("#", full) + strings.Repeat("-", barWidth-full) + "]"
}

func (p *Progress) line(now time.Time) string {
	took := now.Sub(p.begun)
	var b strings.Builder
	if p.total > 0 {
		part := min(1, float64(p.done)/float64(p.total))
		if p.terminal {
			b.WriteString(Bar(part) + " ")
		}
		fmt.Fprintf(&b, "%3.0f%% ", part*100)
	}
	b.WriteString(p.amount(p.done))
	if p.total > 0 {
		b.WriteString(" of " + p.amount(p.total))
	}
	if s := took.Seconds(); s > 0 {
		rate := float64(p.done) / s
		fmt.Fprintf(&b, ", %s/s", p.amount(int64(rate)))
		if p.total > p.done && rate > 0 {
			left := time.Duration(float64(p.total-p.done) / rate * float64(time.Second))
			fmt.Fprintf(&b, ", %s left", left.Round(time.Second))
		}
	}
	return b.String()
}

func (p *Progress) amount(n int64) string {
	if p.unit == "B" {
		return operations.FormatBytes(n)
	}
	return fmt.Sprintf("%d %s", n, p.unit)
}

// Reader wraps r and adds the bytes that are read from it.
func (p *Progress) Reader(r io.Reader) io.Reader {
	if p == nil {
		return r
	}
	return &countingReader{r, p}
}

type countingReader struct {
	io.Reader
	p *Progress
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.p.Add(int64(n))
	return n, err
}
