package kafkatools

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// job is a command line that has been parsed and validated. It has no access to the options, so every usage error is found before
// the first request.
type job struct {
	request string // named if no broker responds; empty: the session has no connection
	run     func(*session) error
}

// session is the connection and the output of a job.
type session struct {
	kmsg.Requestor // any broker, or the active controller
	ctx            context.Context
	client         *kgo.Client
	target         operations.Target
	out, err       io.Writer
	warn           func(text string)
	reach          func(operations.Target) error // waits for a broker; for jobs that create their own clients
}

// runJob makes the run function of a tool from its parser.
func runJob(parse func(*optionReader) job) func(*call) error {
	return func(c *call) error {
		r := &optionReader{given: c.given}
		r.clientSettings = func() *settings {
			s, err := c.clientSettings([]string{"command-config"}, []string{"command-property"})
			r.fail(err)
			return s
		}
		j := parse(r)
		if r.err != nil {
			return r.err
		}
		c.timeout = r.requestTimeout
		s := &session{ctx: c.ctx, out: c.Out, err: c.Err, warn: func(text string) { c.warn(c.tool.class, text) }}
		s.reach = func(t operations.Target) error { return c.reach(c.ctx, t, "metadata") }
		if j.request == "" {
			return j.run(s)
		}
		return c.withAdmin(j.request, func(a *admin) error {
			s.Requestor = a
			s.client = a.client
			s.target = a.target
			return j.run(s)
		})
	}
}

// optionReader converts options to typed values, and keeps the first error.
type optionReader struct {
	given          *given
	err            error
	requestTimeout time.Duration // set by timeout
	// clientSettings reads --command-config and --command-property. It returns nil after an error.
	clientSettings func() *settings
}

func (r *optionReader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// first returns the first of the options or subcommands that is given, or "".
func (r *optionReader) first(names ...string) string {
	if i := slices.IndexFunc(names, r.given.has); i >= 0 {
		return names[i]
	}
	return ""
}

// require has the message of argparse4j, which Kafka's tools with subcommands use.
func (r *optionReader) require(names ...string) {
	for _, name := range names {
		if !r.given.has(name) {
			r.fail(usagef("argument --%s is required", name))
		}
	}
}

// rejectBlank rejects empty and blank values, which unset shell variables produce. Kafka's tools read some of them as "all".
func (r *optionReader) rejectBlank(names ...string) {
	for _, name := range names {
		if slices.ContainsFunc(r.given.values[name], func(v string) bool { return strings.TrimSpace(v) == "" }) {
			r.fail(usagef("Option --%s has an empty value", name))
		}
	}
}

func (r *optionReader) text(name, def string) string {
	text, err := r.given.one(name, def)
	r.fail(err)
	return text
}

func (r *optionReader) integer(name string, def int64, bits int) int64 {
	n, err := r.given.integer(name, def, bits)
	r.fail(err)
	return n
}

// atLeast is integer with a lower bound, which does not apply to the default.
func (r *optionReader) atLeast(name string, def, low int64, bits int) int64 {
	n := r.integer(name, def, bits)
	if n < low && r.given.has(name) {
		r.fail(usagef("Option --%s must be at least %d", name, low))
	}
	return n
}

func (r *optionReader) millis(name string, def int64) time.Duration {
	return time.Duration(r.atLeast(name, def, 1, 32)) * time.Millisecond
}

// timeout reads --timeout, which also limits the wait for the first broker.
func (r *optionReader) timeout() time.Duration {
	timeout := r.millis("timeout", 30_000)
	if r.given.has("timeout") {
		r.requestTimeout = timeout
	}
	return timeout
}

// resetTo reads the options that choose new offsets.
func (r *optionReader) resetTo() operations.ResetTo {
	g := r.given
	r.rejectBlank(resetScenarios...)
	for _, scenario := range resetScenarios {
		r.fail(g.exclude(scenario, resetScenarios...))
	}
	r.integer("to-offset", 0, 64)
	r.integer("shift-by", 0, 64)
	to := operations.ResetTo{
		Earliest: g.has("to-earliest"), Latest: g.has("to-latest"), Current: g.has("to-current"),
		Offset: r.text("to-offset", ""), ShiftBy: r.text("shift-by", ""), Datetime: r.text("to-datetime", ""), Duration: r.text("by-duration", ""),
		File: r.text("from-file", ""),
	}
	if g.has("to-datetime") && !kafkaDatetime.MatchString(to.Datetime) {
		r.fail(javaError{"java.text.ParseException", fmt.Sprintf("Unparseable date: %q. Use YYYY-MM-DDThh:mm:ss.sss", to.Datetime)})
	}
	if g.has("by-duration") && !kafkaDuration.MatchString(to.Duration) {
		r.fail(javaError{"java.time.format.DateTimeParseException", "Text cannot be parsed to a Duration. Use PnDTnHnMnS"})
	}
	to.Datetime = strings.TrimRight(to.Datetime, " ,") // Java ignores what follows a date
	return to
}

// The forms that Kafka's tools accept. Package operations accepts more, and would read the date 20260131 as milliseconds.
var (
	kafkaDatetime = regexp.MustCompile(`^\d+-\d+-\d+T\d+:\d+:\d+\.\d+`)
	kafkaDuration = regexp.MustCompile(`^-?[Pp]`)
)
