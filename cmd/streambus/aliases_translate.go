package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// translateAliases rewrites the accepted aliases in a command line to the command's own flags and arguments. It runs before cobra, so
// aliases are absent from the help and pass the same checks as the flags that they stand for. A line without aliases is unchanged.
func translateAliases(root *cobra.Command, args []string) ([]string, error) {
	if len(args) > 1 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		last := len(args) - 1 // the incomplete word
		if words, err := translateAliases(root, args[1:last]); err == nil {
			args = slices.Concat(args[:1], words, args[last:])
		}
		return args, nil
	}
	c, rest, err := root.Find(args)
	if err != nil || c.DisableFlagParsing || c.HasSubCommands() {
		return args, nil // cobra reports errors
	}
	c.InitDefaultHelpFlag()
	t := translation{command: c, rest: rest}
	for len(t.rest) > 0 {
		if err := t.next(); err != nil {
			return nil, usage(c, err)
		}
	}
	if !slices.ContainsFunc(t.settings, func(s setting) bool { return s.alias != nil }) {
		return args, nil
	}
	if err := t.checkConflicts(); err != nil {
		return nil, usage(c, err)
	}
	return slices.Concat(strings.Fields(commandName(c)), t.words()), nil
}

// setting is a flag or an argument of a command line.
type setting struct {
	spelling string // as typed; empty for a plain argument
	flag     string // the command's own name for it; empty for an argument
	value    string
	alias    *alias // nil if it is the command's own spelling
}

// translation parses a command line as pflag does.
type translation struct {
	command  *cobra.Command
	rest     []string // not yet parsed
	settings []setting
	unparsed []string // from the first invalid flag on, which cobra reports
}

func (t *translation) take() string {
	word := t.rest[0]
	t.rest = t.rest[1:]
	return word
}

// next parses one argument, or one flag with its value.
func (t *translation) next() error {
	word := t.take()
	switch {
	case word == "--":
		for len(t.rest) > 0 {
			t.settings = append(t.settings, setting{value: t.take()})
		}
		return nil
	case len(word) < 2 || word[0] != '-':
		t.settings = append(t.settings, setting{value: word})
		return nil
	}
	spelling, value, attached := strings.Cut(word, "=")
	f := t.lookup(spelling)
	if a := findAlias(t.command, spelling); f == nil && a.accepted() {
		return t.addAlias(a, spelling, value, attached)
	}
	if f == nil && word[1] != '-' { // -n5 or -en5. An alias is never split off, or -topic would be -t opic.
		if f = t.lookup(word[:2]); f != nil && f.NoOptDefVal != "" {
			t.settings = append(t.settings, setting{spelling: word[:2], flag: f.Name, value: f.NoOptDefVal})
			if t.lookup("-"+word[2:3]) == nil {
				t.stopAt(word)
			} else {
				t.rest = slices.Concat([]string{"-" + word[2:]}, t.rest)
			}
			return nil
		}
		spelling, value, attached = word[:2], word[2:], true
	}
	switch {
	case f == nil, !attached && f.NoOptDefVal == "" && len(t.rest) == 0:
		t.stopAt(word)
		return nil
	case !attached && f.NoOptDefVal != "":
		value = f.NoOptDefVal
	case !attached:
		value = t.take()
	case len(spelling) == 2 && value == "": // the value of -K= is "="
		value = "="
	}
	return t.add(setting{spelling: spelling, flag: f.Name, value: value})
}

// lookup returns the command's own flag for -x or --name, or nil.
func (t *translation) lookup(spelling string) *pflag.Flag {
	if name, long := strings.CutPrefix(spelling, "--"); long {
		return t.command.Flags().Lookup(name)
	}
	if len(spelling) != 2 {
		return nil
	}
	return t.command.Flags().ShorthandLookup(spelling[1:])
}

func (t *translation) stopAt(word string) {
	t.unparsed = slices.Concat([]string{word}, t.rest)
	t.rest = nil
}

func (t *translation) addAlias(a *alias, spelling, value string, attached bool) error {
	switch {
	case a.value != "" && attached:
		return fmt.Errorf("%s takes no value", spelling)
	case a.value != "":
		value = a.value
	case attached:
	case len(t.rest) == 0 || strings.HasPrefix(t.rest[0], "-") && t.rest[0] != "-1": // "--topic $UNSET --dry-run"; -1 is for acks
		return fmt.Errorf("%s needs a value", spelling)
	default:
		value = t.take()
	}
	if a.argument && isBlank(value) {
		return fmt.Errorf("%s has an empty value", spelling)
	}
	return t.add(setting{spelling: spelling, flag: a.flag, value: value, alias: a})
}

func (t *translation) add(s setting) error {
	if a := findAlias(t.command, s.spelling); a != nil && a.check != nil {
		if err := a.check(s.value); err != nil {
			return fmt.Errorf("%s %w", s.spelling, err)
		}
	}
	t.settings = append(t.settings, s)
	return nil
}

// checkConflicts rejects an alias that contradicts another setting. pflag would keep the last value, or join two lists of brokers.
func (t *translation) checkConflicts() error {
	for _, s := range t.settings {
		for _, other := range t.settings {
			switch {
			case s.alias == nil:
			case slices.Contains(s.alias.excludes, other.flag):
				return fmt.Errorf("%s and %s are mutually exclusive", s.spelling, other.spelling)
			case !t.contradicts(s, other):
			case other.spelling == "":
				return fmt.Errorf("%s %q conflicts with the argument %q: give only one", s.spelling, s.value, other.value)
			default: // without the values, which may be secrets
				return fmt.Errorf("%s conflicts with %s: they have different values", s.spelling, other.spelling)
			}
		}
	}
	return nil
}

// contradicts reports whether the alias s and another setting give different values to the same flag or argument.
func (t *translation) contradicts(s, other setting) bool {
	if s.flag != other.flag {
		return false
	}
	if s.alias.argument {
		sameKind := s.alias.kind == "" || other.alias == s.alias
		return !sameKind || s.value != other.value && !(s.alias.repeats && other.alias == s.alias)
	}
	if t.command.Flags().Lookup(s.flag).Value.Type() == "stringArray" { // of key=value
		key, _, _ := strings.Cut(s.value, "=")
		return s.spelling != other.spelling && s.value != other.value && strings.HasPrefix(other.value, key+"=")
	}
	return s.value != other.value
}

// words returns the flags in the command's own spelling, followed by the arguments. An alias that repeats an argument adds nothing.
func (t *translation) words() []string {
	var flags, args []string
	fromAlias := slices.ContainsFunc(t.settings, func(s setting) bool { return s.alias != nil && s.alias.argument })
	for _, s := range t.settings {
		switch {
		case s.flag != "":
			flags = append(flags, "--"+s.flag+"="+s.value)
		case s.alias != nil && s.alias.kind != "":
			args = []string{s.alias.kind, s.value}
		case !fromAlias || !slices.Contains(args, s.value):
			args = append(args, s.value)
		}
	}
	if t.unparsed != nil {
		return slices.Concat(flags, t.unparsed)
	}
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		flags = append(flags, "--")
	}
	return slices.Concat(flags, args)
}
