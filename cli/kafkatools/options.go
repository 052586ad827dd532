package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/cli"
)

// option is a flag of a tool.
type option struct {
	name     string
	value    string // what its value is; empty: it takes none
	optional bool   // the value may be left out
	list     bool   // the value is a list, by commas
	text     string // for the help
	refused  string // why it can't be served; it is refused with this sentence
}

// given are the options of a command line.
type given struct {
	values map[string][]string // nil values of options that were given without any
	order  []string            // names in the order of the command line, each time
}

// parse reads a command line as jopt-simple does: options begin with one or two dashes, a value may follow after "=", and what is no option
// is ignored. Names can't be shortened.
func parse(options []option, args []string) (*given, error) {
	g := &given{values: map[string][]string{}}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			break
		}
		if !looksLikeOption(arg) {
			continue
		}
		name, value, attached := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"), "=")
		k := slices.IndexFunc(options, func(o option) bool { return o.name == name })
		if k < 0 {
			return nil, optionError{javaError{"joptsimple.UnrecognizedOptionException", name + " is not a recognized option"}}
		}
		o := options[k]
		if o.refused != "" {
			return nil, usagef("--%s is not supported: %s", name, o.refused)
		}
		if _, ok := g.values[name]; !ok {
			g.values[name] = nil
		}
		g.order = append(g.order, name)
		switch {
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
			g.values[name] = append(g.values[name], strings.Split(value, ",")...)
		} else {
			g.values[name] = append(g.values[name], value)
		}
	}
	return g, nil
}

func looksLikeOption(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

func (g *given) has(name string) bool {
	_, ok := g.values[name]
	return ok
}

// count says how many of the options are there.
func (g *given) count(names ...string) int {
	n := 0
	for _, name := range names {
		if g.has(name) {
			n++
		}
	}
	return n
}

// one returns the value of an option that may be there once; def if it isn't there or has no value.
func (g *given) one(name, def string) (string, error) {
	switch values := g.values[name]; len(values) {
	case 0:
		return def, nil
	case 1:
		return values[0], nil
	}
	return "", javaError{"joptsimple.MultipleArgumentsForOptionException", "Found multiple arguments for option " + name + ", but you asked for only one"}
}

// number is one for whole numbers.
func (g *given) number(name string, def int64) (int64, error) {
	text, err := g.one(name, strconv.FormatInt(def, 10))
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, javaError{"joptsimple.OptionArgumentConversionException", fmt.Sprintf("Cannot parse argument '%s' of option %s", text, name)}
	}
	return n, nil
}

// require wants options to be there.
func (g *given) require(names ...string) error {
	for _, name := range names {
		if !g.has(name) {
			return usagef("Missing required argument \"[%s]\"", name)
		}
	}
	return nil
}

// exclude refuses other options if one is there.
func (g *given) exclude(used string, others ...string) error {
	for _, other := range others {
		if other != used && g.has(used) && g.has(other) {
			return usagef("Option \"[%s]\" can't be used with option \"[%s]\"", used, other)
		}
	}
	return nil
}

// help prints the options in two columns.
func (t *tool) help(w io.Writer) {
	const width, total = 41, 100
	fmt.Fprintf(w, "%-*s%s\n%-*s%s\n", width, "Option", "Description", width, "------", "-----------")
	options := slices.SortedFunc(slices.Values(t.options), func(a, b option) int { return cmp.Compare(a.name, b.name) })
	for _, o := range options {
		left, text := "--"+o.name, o.text
		if o.optional {
			left += " [" + o.value + "]"
		} else if o.value != "" {
			left += " <" + o.value + ">"
		}
		if o.refused != "" {
			text = "Not supported: " + o.refused
		}
		if len(left) >= width {
			fmt.Fprintln(w, left)
			left = ""
		}
		for _, line := range wrap(text, total-width) {
			fmt.Fprintf(w, "%-*s%s\n", width, left, cli.EscapeControl(line))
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
