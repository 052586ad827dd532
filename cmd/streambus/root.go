package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// Exit codes of every command.
const (
	exitClean  = 0
	exitFailed = 1
	exitUsage  = 2
)

// stdio has the standard streams of a command.
type stdio struct {
	in       io.Reader
	out, err io.Writer
}

// app has what all commands use.
type app struct {
	stdio
	bootstrap  []string
	timeout    time.Duration
	connection connection
	diagnosis  *operations.Diagnosis // of the command that runs; nil before
	job        finiteJob
	signals    chan os.Signal // of serve

	forPrograms bool // the output, as -o says; see output
}

// errSilent ends a command with exit code 1 without a message, because the command has printed one.
var errSilent = errors.New("failed")

// errInterrupted is the error of a finite job that has returned none after an interrupt.
var errInterrupted = errors.New("interrupted; the result may be incomplete")

// run executes the program and returns the exit code.
func run(args []string, io stdio) int {
	a := &app{stdio: io, signals: make(chan os.Signal, 2)}
	root := newRoot(a)
	args, err := translateAliases(root, args)
	if err != nil {
		return a.exitCode(err)
	}
	root.SetArgs(args)
	if err = root.Execute(); err == nil && a.job.interrupted {
		err = errInterrupted
	}
	a.diagnosis.Close()
	return a.exitCode(err)
}

// exitCode prints err, one line for each error joined in it.
func (a *app) exitCode(err error) int {
	if err == nil {
		return exitClean
	}
	for _, e := range unjoin(err) {
		if !errors.Is(e, errSilent) {
			fmt.Fprintln(a.err, "streambus: "+a.diagnosis.Explain(e))
		}
	}
	var usage *operations.UsageError
	if errors.As(err, &usage) {
		return exitUsage
	}
	return exitFailed
}

// say prints a line about the work on standard error, where it does not mix with the result.
func (a *app) say(text string) { fmt.Fprintln(a.err, "streambus: "+operations.EscapeControl(text)) }

// unjoin returns the errors that errors.Join has joined.
func unjoin(err error) []error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	var all []error
	for _, e := range joined.Unwrap() {
		all = append(all, unjoin(e)...)
	}
	return all
}

func newRoot(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "streambus",
		Short: "A Kafka-compatible broker and CLI",
		Long: `StreamBus is a Kafka-compatible broker and CLI. Start a broker with "streambus serve". The client commands use the Kafka
protocol, so they also work with Apache Kafka.

Connect with -b, --tls-* and --sasl-*, or save these in a profile (streambus profile --help).
To set up shell completion, see "streambus completion bash --help" (or zsh, fish, powershell).`,
		Example: `  streambus serve
  streambus topic create orders --partitions 12
  echo 'hello' | streambus produce orders
  streambus consume orders --offset earliest --until-end`,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(c *cobra.Command, args []string) error {
			if err := a.connection.readStdinPassword(c, &a.stdio); err != nil {
				return err
			}
			if err := a.resolve(c); err != nil {
				return err
			}
			a.diagnosis = a.newDiagnosis(c, args)
			return nil
		},
	}
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.SetFlagErrorFunc(explainFlagError)
	addSection(root, "server", "Server:", newServe(a), newEntrypoint(a))
	addSection(root, "data", "Topics, records and consumers:", newTopic(a), newPartition(a), newProduce(a), newConsume(a), newGroup(a), newClient(a), newTxn(a), newSchema(a),
		newIceberg(a.stdio, a.target, a.topicNames(true), a.answer))
	addSection(root, "cluster", "Cluster administration:", newCluster(a), newConfig(a), newFeature(a), newQuota(a))
	addSection(root, "security", "Security:", newACL(a), newUser(a), newToken(a), newCert(a))
	addSection(root, "migration", "Backup and migration:", newBackup(a), newImport(a), newLink(a))
	addSection(root, "diagnostics", "Monitoring and troubleshooting:", newDoctor(a), newVerify(a), newDebug(a), newTelemetry(a), newBench(a))
	sso := &loginCommands{app: a}
	addSection(root, "cli", "CLI setup:", newProfile(a), sso.login(), sso.logout(), newVersion(a))
	addSection(root, "kafka", "Apache Kafka tools (same flags and output):", newKafkaTools(a)...)
	root.AddCommand(newKubernetes(a))
	root.SetHelpCommandGroupID("cli")
	root.SetCompletionCommandGroupID("cli")
	group(root)
	addVersionFlag(a, root)
	addCommandAliases(root)
	extendDurationFlags(root)
	rejectEmptyValues(root)
	return root
}

// addSection adds commands under a heading of the help output. Sections are printed in the order in which they are added.
func addSection(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, c := range commands {
		c.GroupID = id
	}
	root.AddCommand(commands...)
}

// usage makes err a usage error that names the command for help.
func usage(c *cobra.Command, err error) error {
	return &operations.UsageError{Err: fmt.Errorf("%w (see %s --help)", err, c.CommandPath())}
}

// group completes a command that only has subcommands. For an unknown subcommand, cobra would print the help and succeed.
func group(c *cobra.Command) {
	c.Flags().SetInterspersed(false) // the flags after an unknown subcommand are not this command's
	c.Args = func(*cobra.Command, []string) error { return nil }
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		return unknownCommand(c, args[0])
	}
}

// takes checks the number of arguments. A negative most allows any number.
func takes(least, most int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usage(c, fmt.Errorf("missing argument: %s", c.UseLine()))
		case most >= 0 && len(args) > most:
			return usage(c, fmt.Errorf("unexpected argument %q", args[most]))
		}
		return nil
	}
}

// output adds -o. The result reads it, and notes in a whether programs are to read the output.
func (a *app) output(c *cobra.Command, def cli.Format, allowed ...cli.Format) func() (cli.Format, error) {
	names := make([]string, len(allowed))
	for i, f := range allowed {
		names[i] = string(f)
	}
	var value string
	choice(c, &value, "output", "o", string(def), "output format", names)
	return func() (cli.Format, error) {
		f, err := cli.ParseFormat(value, allowed...)
		a.forPrograms = f == cli.JSON || f == cli.YAML
		return f, err
	}
}

// read adds -o with the formats of commands that read.
func (a *app) read(c *cobra.Command) func() (cli.Format, error) {
	return a.output(c, cli.Table, cli.Table, cli.JSON, cli.YAML)
}

// answer completes a command that sends a request to the cluster. It adds -b and -o and prints the result, also if a part of it failed.
// ask returns nil and an error if there is nothing to print.
func (a *app) answer(c *cobra.Command, ask func(ctx context.Context, args []string) (cli.Printable, error)) *cobra.Command {
	a.cluster(c)
	return a.show(c, ask)
}

// show is answer for a command that asks something else than the cluster.
func (a *app) show(c *cobra.Command, ask func(ctx context.Context, args []string) (cli.Printable, error)) *cobra.Command {
	format := a.read(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		ctx, stop := a.job.start()
		defer stop()
		answer, err := ask(ctx, args)
		if answer == nil {
			return err
		}
		if e := cli.Print(a.out, f, answer); e != nil {
			return e
		}
		return err
	}
	return c
}

// choice adds a flag that takes one of the given values. The shell completes them.
func choice(c *cobra.Command, p *string, name, short, def, text string, values []string) {
	c.Flags().StringVarP(p, name, short, def, text+": "+strings.Join(values, ", "))
	// This fails only if the flag does not exist; the line above has added it.
	_ = c.RegisterFlagCompletionFunc(name, func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return cli.Complete(values, prefix), cobra.ShellCompDirectiveNoFileComp
	})
}

// finiteJob is the work of a command that ends by itself. After an interrupt, the program exits with 1 even if the command returns no
// error, as a benchmark does that prints what it has measured so far, or a list that omits the columns that it could not read.
type finiteJob struct{ interrupted bool }

// start is interruptible for the job. The command must call the returned function before it returns.
func (j *finiteJob) start() (context.Context, func()) {
	ctx, stop := interruptible()
	return ctx, func() {
		j.interrupted = ctx.Err() != nil
		stop()
	}
}

// interruptible returns a context that the first interrupt ends. A second one ends the process. Use it directly only if an interrupt can be
// the regular end of the command, and otherwise app.job.
func interruptible() (context.Context, func()) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}
