package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// Command is an invocation of a tool.
type Command struct {
	Tool     string // the name of one of Tools
	Args     []string
	In       io.Reader
	Out, Err io.Writer
	Version  string                   // of Kafka, for --version
	Env      func(name string) string // the process's environment
}

// Help describes a tool, in the form that package cmd/streambus has for its commands.
type Help struct{ Name, Short, Example string }

// tool is one of Kafka's tools.
type tool struct {
	name     string
	short    string // one-line description
	example  string // a command without the name of the program
	class    string // of Java, as Kafka's log lines name it
	about    string // printed before the help
	summary  string // the same for a call without options; empty: about
	options  []option
	commands []string                     // subcommands, of which one is required; nil if the tool has none
	operands map[string]int               // number of arguments after each subcommand
	rewrite  func(args []string) []string // adapts a syntax that parse lacks; may be nil
	run      func(*call) error
	// runsUntilStopped means that a signal or a closed pipe is a regular end. For other tools the exit code is then not 0.
	runsUntilStopped bool
	// fail prints an error as the tool does and returns the exit code. It gets no usage errors.
	fail func(*call, error) int
}

// tools is a function rather than a variable, because a tool's help refers to the tool.
func tools() []*tool {
	return []*tool{
		topicsTool(), configsTool(), aclsTool(), apiVersionsTool(), groupsTool(), producerTool(), consumerTool(), storageTool(),
		clusterTool(), getOffsetsTool(), reassignTool(), electionTool(), deleteRecordsTool(), logDirsTool(), quorumTool(),
		featuresTool(), transactionsTool(), allGroupsTool(), shareGroupsTool(), streamsResetTool(), producerPerfTool(), consumerPerfTool(), cubTool(),
	}
}

// Tools lists the tools. Their names have no .sh.
func Tools() []Help {
	var list []Help
	for _, t := range tools() {
		list = append(list, Help{t.name, t.short, "  streambus " + t.name + " " + t.example})
	}
	return list
}

// call is a running invocation of a tool, with its parsed options.
type call struct {
	*Command
	*given
	tool    *tool
	ctx     context.Context
	timeout time.Duration // of --timeout, which overrides default.api.timeout.ms; 0: not given
	// diagnosis adds warnings to standard error. The lines that Kafka's tool prints stay as they are.
	diagnosis *operations.Diagnosis
}

// usageError is a mistake in the command line. The help follows it.
type usageError string

func (e usageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return usageError(fmt.Sprintf(format, args...)) }

// optionError is an option that can't be parsed.
type optionError struct{ javaError }

// exit ends a tool with this exit code and no further output.
type exit int

func (e exit) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// Run runs a tool and returns its exit code.
func Run(ctx context.Context, c Command) int {
	i := slices.IndexFunc(tools(), func(t *tool) bool { return t.name == c.Tool })
	if i < 0 {
		fmt.Fprintf(c.Err, "unknown tool %q\n", c.Tool)
		return 1
	}
	t := tools()[i]
	if c.Env == nil {
		c.Env = func(string) string { return "" }
	}
	t.options = append(t.options, option{name: "help", aliases: []string{"h"}, text: "Print this help."},
		option{name: "version", text: "Print the Kafka version that this tool is compatible with."})
	if t.rewrite != nil {
		c.Args = t.rewrite(c.Args)
	}
	out := &checkedWriter{w: c.Out}
	c.Out = out
	code := t.execute(ctx, c)
	switch {
	case code != 0 || t.runsUntilStopped:
		return code
	case ctx.Err() != nil:
		fmt.Fprintln(c.Err, "Interrupted.")
	case out.failure.Load() != nil:
		fmt.Fprintln(c.Err, "The output is incomplete: "+operations.Explain(*out.failure.Load()))
	default:
		return 0
	}
	return 1
}

// checkedWriter keeps the first failure of a write.
type checkedWriter struct {
	w       io.Writer
	failure atomic.Pointer[error]
}

func (w *checkedWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	if err != nil {
		w.failure.CompareAndSwap(nil, &err)
	}
	return n, err
}

// execute returns the exit code that Kafka's tool has.
func (t *tool) execute(ctx context.Context, c Command) int {
	work := &call{Command: &c, tool: t, ctx: ctx}
	work.diagnosis = &operations.Diagnosis{Properties: true, Warn: func(text string) { work.warn(networkClient, text) }}
	var err error
	if work.given, err = parse(t.options, c.Args); err == nil && t.commands != nil {
		err = checkMissingValues(t.options, c.Args)
	}
	if err == nil {
		switch {
		case work.has("help") && t.commands != nil:
			fmt.Fprintln(c.Out, t.about)
			t.help(c.Out)
		case len(c.Args) == 0 && t.summary != "":
			err = usageError(t.summary)
		case len(c.Args) == 0 || work.has("help"):
			err = usageError(t.about)
		case work.has("version"):
			fmt.Fprintln(c.Out, c.Version)
			return 0
		default:
			if err = work.takeCommand(); err == nil {
				work.diagnosis.Topics = work.values["topic"]
				err = t.run(work)
			}
		}
	}
	work.diagnosis.Close()
	var usage usageError
	var option optionError
	var code exit
	switch {
	case err == nil:
		return 0
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &option):
		fmt.Fprintf(c.Err, "%[2]s\n%[1]s: %[2]s\n", option.class, operations.EscapeControl(option.message))
		t.help(c.Err)
		return 1
	case errors.As(err, &usage):
		fmt.Fprintln(c.Err, operations.EscapeControl(string(usage)))
		t.help(c.Err)
		return 1
	}
	if advice := work.diagnosis.Advice(err); advice != "" {
		work.warn(networkClient, advice)
	}
	return t.fail(work, err)
}

// warn writes a line as Kafka's tools log to standard error. class is the Java class that warns.
func (c *call) warn(class, text string) {
	fmt.Fprintf(c.Err, "[%s] WARN %s (%s)\n", timestamp(), operations.EscapeControl(text), class)
}

// logError writes an error as Kafka's tools log exceptions, without the stack.
func (c *call) logError(e javaError) {
	fmt.Fprintf(c.Err, "[%s] ERROR %s: %s\n (%s)\n", timestamp(), e.class, operations.EscapeControl(e.message), c.tool.class)
}

func timestamp() string { return time.Now().Format("2006-01-02 15:04:05,000") }
