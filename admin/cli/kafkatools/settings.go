package kafkatools

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
)

const configException = "org.apache.kafka.common.config.ConfigException"

func configError(name, value, reason string) error {
	return javaError{configException, "Invalid value " + value + " for configuration " + name + ": " + reason}
}

// settings are the properties of a client, reader or formatter. The accessors parse values as Kafka's ConfigDef does, keep the first
// error, and record what was read. finish reports the rest, so that no property is dropped silently.
type settings struct {
	c          *call
	values     map[string]string
	unresolved map[string]string // why a config provider found no value
	used       map[string]bool
	err        error
}

// readProperties reads the file that an option names, if it is given.
func (c *call) readProperties(option string) (map[string]string, error) {
	name, err := c.one(option, "")
	if err != nil || !c.has(option) {
		return map[string]string{}, err
	}
	if name == "" {
		return nil, usagef("Option --%s has an empty value", option)
	}
	text, err := readRawInput(name)
	if err != nil {
		return nil, err
	}
	return config.ParseProperties(text, name)
}

// settings merges the properties of file options and, over them, of key=value options.
func (c *call) settings(files, pairs []string) (*settings, error) {
	s := &settings{c: c, values: map[string]string{}, used: map[string]bool{}}
	for _, file := range files {
		values, err := c.readProperties(file)
		if err != nil {
			return nil, err
		}
		maps.Copy(s.values, values)
	}
	for _, name := range pairs {
		for _, pair := range c.values[name] {
			key, value, _ := strings.Cut(pair, "=")
			s.values[key] = value
		}
	}
	return s, nil
}

// clientSettings is settings with config.providers applied.
func (c *call) clientSettings(files, pairs []string) (*settings, error) {
	s, err := c.settings(files, pairs)
	if err != nil {
		return nil, err
	}
	if s.unresolved, err = config.ResolveClientProperties(s.values, c.Env, os.ReadFile); err != nil {
		return nil, javaError{configException, err.Error()}
	}
	for _, provider := range s.list("config.providers") {
		for _, suffix := range []string{"class", "param.allowed.paths", "param.allowlist.pattern"} {
			s.used["config.providers."+provider+"."+suffix] = true
		}
	}
	return s, nil
}

// override replaces a property with the value of an option, if that is given.
func (s *settings) override(name, option string) {
	if len(s.c.values[option]) > 0 {
		value, err := s.c.one(option, "")
		s.fail(err)
		if strings.TrimSpace(value) == "" { // an empty property would mean the default
			s.fail(javaError{configException, "Option --" + option + " has an empty value"})
		}
		s.values[name] = value
		delete(s.unresolved, name)
	}
}

func (s *settings) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

func (s *settings) invalid(name, reason string) { s.fail(configError(name, s.text(name, ""), reason)) }

func (s *settings) has(name string) bool {
	_, ok := s.values[name]
	return ok
}

// raw returns a value with its surrounding white space.
func (s *settings) raw(name, def string) string {
	if !s.has(name) {
		return def
	}
	s.used[name] = true
	if reason := s.unresolved[name]; reason != "" {
		s.fail(javaError{configException, "Cannot resolve configuration " + name + ": " + reason})
	}
	return s.values[name]
}

// text trims a value as Java's String.trim does.
func (s *settings) text(name, def string) string {
	return strings.TrimFunc(s.raw(name, def), func(r rune) bool { return r <= ' ' })
}

func (s *settings) list(name string) []string { return splitList(s.text(name, "")) }

// splitList returns the non-empty items of a comma-separated list.
func splitList(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// choice returns the allowed value that matches in any letter case. The first one is the default.
func (s *settings) choice(name string, allowed ...string) string {
	text := s.text(name, "")
	i := slices.IndexFunc(allowed, func(a string) bool { return text == "" || strings.EqualFold(a, text) })
	if i < 0 {
		s.invalid(name, "it must be one of "+strings.Join(allowed, ", "))
	}
	return allowed[max(i, 0)]
}

func (s *settings) flag(name string, def bool) bool {
	return s.choice(name, strconv.FormatBool(def), strconv.FormatBool(!def)) == "true"
}

// number returns a non-negative integer, if it is set. A value that Kafka accepts, but that is outside the range which the client
// library supports, is limited to that range with a warning.
func (s *settings) number(name string, low, high int64) (n int64, ok bool) {
	if !s.has(name) {
		return 0, false
	}
	n, err := strconv.ParseInt(s.text(name, ""), 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		s.invalid(name, "out of range")
	case err != nil:
		s.invalid(name, "not an integer")
	case n < 0:
		s.invalid(name, "Value must be at least 0")
	case n < low || n > high:
		n = min(max(n, low), high)
		s.c.warn(s.c.tool.class, fmt.Sprintf("%s is outside the supported range of %d to %d; using %d", name, low, high, n))
	}
	return n, err == nil && n >= 0
}

// maxTimeout is the longest timeout that the protocol can express.
const maxTimeout = math.MaxInt32 * time.Millisecond

func (s *settings) millis(name string, low, high time.Duration) (time.Duration, bool) {
	n, ok := s.number(name, low.Milliseconds(), high.Milliseconds())
	return time.Duration(n) * time.Millisecond, ok
}

// reject fails if any of the properties has a value.
func (s *settings) reject(reason string, names ...string) {
	for _, name := range names {
		if s.text(name, "") != "" {
			s.invalid(name, reason)
		}
	}
}

// fixed accepts a property whose value matches the client's fixed behaviour. finish reports any other value.
func (s *settings) fixed(name, value string) {
	s.used[name] = strings.EqualFold(s.text(name, ""), value)
}

// finish returns the first error, or warns of the properties that nothing has read. They are no error, because one file often
// serves several kinds of clients.
func (s *settings) finish() error {
	unused := slices.DeleteFunc(slices.Sorted(maps.Keys(s.values)), func(name string) bool { return s.used[name] })
	if s.err == nil && len(unused) > 0 {
		s.c.warn(s.c.tool.class, "These properties have no effect on this command: "+strings.Join(unused, ", "))
	}
	return s.err
}
