package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// option is a flag of a tool.
type option struct {
	name        string
	value       string   // placeholder for its value; empty: it takes none
	optional    bool     // the value may be left out
	list        bool     // the value is a comma-separated list
	text        string   // for the help
	unsupported string   // if not empty, the option is rejected with this reason
	aliases     []string // short and former names
	with        []string // the actions or subcommands that it applies to; nil: all
}

// removedOptions has the advice for options of ZooKeeper-based Kafka. It follows Kafka's own message.
var removedOptions = map[string]string{
	"zookeeper": ": replace it with --bootstrap-server HOST:PORT of a running broker. To create SCRAM users before the first start, " +
		"use kafka-storage format --add-scram, or KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS in a container",
	"authorizer-properties": ": replace it with --bootstrap-server HOST:PORT of a running broker",
}

// given are the options of a command line.
type given struct {
	values   map[string][]string // nil values of options that were given without any
	order    []string            // names in the order of the command line, each time
	operands []string            // arguments that are neither an option nor its value
}

// parse reads a command line as jopt-simple does: options begin with one or two dashes, a value may follow after "=", or directly after a
// one-letter name. Names can't be shortened.
func parse(options []option, args []string) (*given, error) {
	g := &given{values: map[string][]string{}}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			g.operands = append(g.operands, args[i+1:]...)
			break
		}
		if !looksLikeOption(arg) {
			g.operands = append(g.operands, arg)
			continue
		}
		name, value, attached := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"), "=")
		k := slices.IndexFunc(options, func(o option) bool { return o.name == name || slices.Contains(o.aliases, name) })
		if k < 0 {
			k = slices.IndexFunc(options, func(o option) bool { return o.value != "" && slices.Contains(o.aliases, arg[1:2]) })
			value, attached = arg[2:], true
		}
		if k < 0 {
			return nil, optionError{javaError{"joptsimple.UnrecognizedOptionException", name + " is not a recognized option" + removedOptions[name]}}
		}
		o := options[k]
		name = o.name
		if o.unsupported != "" {
			return nil, usagef("--%s is not supported: %s", name, o.unsupported)
		}
		if _, ok := g.values[name]; !ok {
			g.values[name] = nil
		}
		g.order = append(g.order, name)
		switch {
		case o.value == "" && attached && !strings.EqualFold(value, "true"): // Kafka would take --execute=false for --execute
			return nil, usagef("Option --%s does not take a value", name)
		case o.value == "":
			continue
		case attached:
		case i+1 < len(args) && (!o.optional || !looksLikeOption(args[i+1])):
			i++
			value = args[i]
		case o.optional:
			continue
		default:
			return nil, optionError{javaError{"joptsimple.OptionMissingRequiredArgumentException", "Option " + name + " requires an argument"}}
		}
		if o.list {
			g.values[name] = append(g.values[name], strings.FieldsFunc(value, func(r rune) bool { return r == ',' })...)
		} else {
			g.values[name] = append(g.values[name], value)
		}
	}
	return g, nil
}

// checkMissingValues rejects an option in the place of a value, as argparse4j does for Kafka's tools with subcommands. Otherwise
// "--feature $UNSET --dry-run" would be no dry run.
func checkMissingValues(options []option, args []string) error {
	find := func(arg string) int {
		return slices.IndexFunc(options, func(o option) bool { return arg == "--"+o.name })
	}
	for i := 1; i < len(args); i++ {
		if k := find(args[i-1]); k >= 0 && options[k].value != "" && !options[k].optional && find(args[i]) >= 0 {
			return usagef("argument %s: expected one argument", args[i-1])
		}
	}
	return nil
}

func looksLikeOption(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

func (g *given) has(name string) bool {
	_, ok := g.values[name]
	return ok
}

// count returns how many of the options are given.
func (g *given) count(names ...string) int {
	n := 0
	for _, name := range names {
		if g.has(name) {
			n++
		}
	}
	return n
}

// one returns the value of a non-repeatable option, or def if it is absent or has no value.
func (g *given) one(name, def string) (string, error) {
	switch values := g.values[name]; len(values) {
	case 0:
		return def, nil
	case 1:
		return values[0], nil
	}
	return "", javaError{"joptsimple.MultipleArgumentsForOptionException", "Found multiple arguments for option " + name + ", but you asked for only one"}
}

// number is like one, but parses an integer.
func (g *given) number(name string, def int64) (int64, error) { return g.integer(name, def, 64) }

func (g *given) number32(name string, def int32) (int32, error) {
	n, err := g.integer(name, int64(def), 32)
	return int32(n), err
}

func (g *given) integer(name string, def int64, bits int) (int64, error) {
	text, err := g.one(name, strconv.FormatInt(def, 10))
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		return 0, javaError{"joptsimple.OptionArgumentConversionException", fmt.Sprintf("Cannot parse argument '%s' of option %s", text, name)}
	}
	return n, nil
}

// require returns a usage error if any of the options is missing.
func (g *given) require(names ...string) error {
	for _, name := range names {
		if !g.has(name) {
			return usagef("Missing required argument \"[%s]\"", name)
		}
	}
	return nil
}

// required returns the value of a mandatory option of a subcommand.
func (g *given) required(name, short string) (string, error) {
	if !g.has(name) {
		return "", usagef("argument --%s/-%s is required", name, short)
	}
	return g.one(name, "")
}

// exclude returns a usage error if the option used is combined with any of the others.
func (g *given) exclude(used string, others ...string) error {
	for _, other := range others {
		if other != used && g.has(used) && g.has(other) {
			return usagef("Option \"[%s]\" can't be used with option \"[%s]\"", used, other)
		}
	}
	return nil
}

// checkApplicable finds options that don't apply to the action. They are an error where they are one in Kafka, and a warning where
// Kafka ignores them.
func (c *call) checkApplicable() error {
	for _, o := range c.tool.options {
		if !c.has(o.name) || o.with == nil || c.count(o.with...) > 0 {
			continue
		}
		if c.tool.commands != nil {
			return usagef("Option --%s applies only to %s", o.name, strings.Join(o.with, ", "))
		}
		c.warn(c.tool.class, "Option --"+o.name+" has no effect without --"+strings.Join(o.with, " or --"))
	}
	return nil
}

// takeCommand checks the operands. It records a subcommand like an option, so that has finds it.
func (c *call) takeCommand() error {
	choices := "(choose from '" + strings.Join(c.tool.commands, "', '") + "')"
	switch {
	case c.tool.commands == nil:
		for _, operand := range c.operands { // by position: it may be part of an unquoted password
			c.warn(c.tool.class, fmt.Sprintf("Ignoring argument %d, which belongs to no option", slices.Index(c.Args, operand)+1))
		}
		return nil
	case len(c.operands) == 0:
		return usageError("too few arguments " + choices)
	case !slices.Contains(c.tool.commands, c.operands[0]):
		return usagef("argument command: invalid choice: '%s' %s", c.operands[0], choices)
	case len(c.operands) != 1+c.tool.operands[c.operands[0]]:
		return usagef("%s takes %d arguments besides its options, but got %d", c.operands[0], c.tool.operands[c.operands[0]], len(c.operands)-1)
	}
	c.values[c.operands[0]] = nil
	c.operands = c.operands[1:]
	return c.checkApplicable()
}

// help prints the options in two columns.
func (t *tool) help(w io.Writer) {
	const width, total = 41, 100
	fmt.Fprintf(w, "%-*s%s\n%-*s%s\n", width, "Option", "Description", width, "------", "-----------")
	options := slices.SortedFunc(slices.Values(t.options), func(a, b option) int { return cmp.Compare(a.name, b.name) })
	for _, o := range options {
		left, text := "--"+o.name, o.text
		for _, alias := range o.aliases {
			left += ", " + strings.Repeat("-", min(len(alias), 2)) + alias
		}
		if o.optional {
			left += " [" + o.value + "]"
		} else if o.value != "" {
			left += " <" + o.value + ">"
		}
		if o.unsupported != "" {
			text = "Not supported: " + o.unsupported
		}
		if len(left) >= width {
			fmt.Fprintln(w, left)
			left = ""
		}
		for _, line := range wrap(text, total-width) {
			fmt.Fprintf(w, "%-*s%s\n", width, left, operations.EscapeControl(line))
			left = ""
		}
	}
}

// wrap breaks a text between words.
func wrap(text string, width int) []string {
	lines := []string{""}
	for _, word := range strings.Fields(text) {
		last := &lines[len(lines)-1]
		switch {
		case *last == "":
			*last = word
		case len(*last)+1+len(word) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}
