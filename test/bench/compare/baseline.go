package main

import (
	"errors"
	"flag"
	"os/exec"
	"slices"
	"strings"
)

// overrides are the properties and environment variables that the command line adds to one side's StreamBus, each as NAME=VALUE.
type overrides struct{ properties, env []string }

// appendAssignment parses a repeatable flag.
func appendAssignment(list *[]string) func(string) error {
	return func(assignment string) error {
		if !strings.Contains(assignment, "=") {
			return errors.New("want NAME=VALUE")
		}
		*list = append(*list, assignment)
		return nil
	}
}

func (o *overrides) addFlags(prefix, side string) {
	flag.Func(prefix+"set", "a property `NAME=VALUE` of "+side+"; repeatable", appendAssignment(&o.properties))
	flag.Func(prefix+"env", "an environment variable `NAME=VALUE` of "+side+"; repeatable", appendAssignment(&o.env))
}

func (o overrides) String() string { return strings.Join(slices.Concat(o.env, o.properties), " ") }

func (o overrides) command(binary string, args []string) *exec.Cmd {
	for _, property := range o.properties {
		args = append(args, "--set", property)
	}
	if len(o.env) > 0 { // as arguments, they survive the subjects that wrap the command or replace its Env
		return exec.Command("env", slices.Concat(o.env, []string{binary}, args)...)
	}
	return exec.Command(binary, args...)
}

// earlier is the prefix of a side that runs the baseline: the binary of -before, with -before-set and -before-env.
const earlier = "earlier-"

func (s settings) hasBaseline() bool { return s.before != "" || s.beforeOverrides.String() != "" }

// forSide returns the settings with which a side starts, and the name of its subject.
func (s settings) forSide(side string) (settings, string) {
	name, isBaseline := strings.CutPrefix(side, earlier)
	if isBaseline {
		s.overrides = s.beforeOverrides
		if s.before != "" {
			s.streambus = s.before
		}
	}
	return s, name
}

// besideEarlier turns a row into a comparison with the baseline.
func besideEarlier(r row) row {
	r.sides = [columns]string{ours: r.sides[ours], beside: earlier + r.sides[ours]}
	r.reference = "the baseline"
	if r.hasBaselineGoals {
		return r
	}
	r.figures = slices.Clone(r.figures)
	for i, f := range r.figures {
		r.figures[i].goals = noRegression(f.name)
	}
	return r
}

// noRegression returns the target of a figure relative to the baseline. Rates and times are noisier than CPU and memory.
func noRegression(figure string) []goal {
	switch {
	case strings.HasPrefix(figure, "CPU"), figure == memoryIdle:
		return costsAtMost(5)
	case strings.HasSuffix(figure, "/s"):
		return []goal{atLeast(beside, 0.9, "10% less")}
	case slices.Contains([]string{p50, p99, endToEndP99, firstAck}, figure):
		return costsAtMost(20)
	}
	return nil
}
