package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// setting is one assignment by a source, before it is checked.
type setting struct {
	key, text string
	origin    Origin
	source    string

	written    string // text with its references, if it has references to a provider; of a sensitive value, the references alone
	unresolved string // why a reference has no value, or none is looked for
	missing    bool   // a provider has no value for a reference
}

// Load makes a Config from its sources. For each property the strongest source counts: flag, then --set, then
// environment, then file, then the default. The error joins an *Error for every bad value; with an error, Config is nil.
// Warnings name unknown keys and those that have no effect; they come with an error too.
func Load(s Sources) (*Config, []Warning, error) {
	settings, err := gather(s)
	if err != nil {
		return nil, nil, err
	}
	providers, err := s.resolve(settings)
	if err != nil {
		return nil, nil, err
	}
	c := &Config{values: defaults(), providers: providers, hostname: cmp.Or(s.Hostname, "localhost")}
	c.canonical = sync.OnceValue(func() string {
		if s.CanonicalName == nil {
			return c.hostname
		}
		return cmp.Or(s.CanonicalName(), c.hostname)
	})
	settings, warnings := dropIgnored(settings)
	var errs []error
	for _, set := range settings {
		warning, err := c.assign(set)
		if err = cmp.Or(err, checkProtective(set)); err != nil {
			errs = append(errs, err)
		} else if warning != "" {
			warnings = append(warnings, Warning{Key: set.key, Text: warning})
		}
	}
	if len(errs) == 0 {
		errs = c.settle()
		warnings = append(warnings, c.shadowed()...)
	}
	slices.SortFunc(warnings, func(a, b Warning) int { return cmp.Compare(a.Key, b.Key) })
	if err := errors.Join(errs...); err != nil {
		return nil, warnings, err
	}
	return c, warnings, nil
}

// gather collects the assignments of all sources, weakest first, so that later ones win.
func gather(s Sources) ([]setting, error) {
	fileName := cmp.Or(s.FileName, "server.properties")
	text, reason := Text(s.File)
	if reason != "" {
		return nil, &Error{Key: fileName, Text: fileName + " " + reason}
	}
	settings, err := parseProperties(text, fileName)
	if err != nil {
		return nil, err
	}
	if s.Variables == nil {
		s.Variables = Variables(s.Environ)
	}
	for _, v := range s.Variables {
		settings = append(settings, setting{key: v.Key, text: v.Value, origin: OriginEnvironment, source: v.Name})
	}
	for _, kv := range s.Set {
		key, text, ok := strings.Cut(kv, "=")
		key = strings.TrimSpace(key)
		if !ok || key == "" {
			return nil, &Error{Key: "--set", Value: kv, Reason: "it must be key=value"}
		}
		settings = append(settings, setting{key: key, text: text, origin: OriginSet, source: "--set"})
	}
	flags := make([]string, 0, len(s.Flags))
	for key := range s.Flags {
		flags = append(flags, key)
	}
	slices.Sort(flags)
	for _, key := range flags {
		settings = append(settings, setting{key: key, text: s.Flags[key], origin: OriginFlag, source: "flag"})
	}
	return lastOfEach(settings), nil
}

// lastOfEach keeps the last assignment of each key, so that a bad value causes no error if another source overrides it.
func lastOfEach(settings []setting) []setting {
	last := make(map[string]int, len(settings))
	for i, s := range settings {
		last[s.key] = i
	}
	kept := settings[:0]
	for i, s := range settings {
		if last[s.key] == i {
			kept = append(kept, s)
		}
	}
	return kept
}

func defaults() map[string]value {
	values := make(map[string]value, len(table))
	for i := range table {
		k := &table[i]
		if k.Scope == BrokerScope {
			values[k.Name] = k.defaultValue()
		}
	}
	return values
}

func (k *Key) defaultValue() value {
	if k.NoDefault {
		return value{}
	}
	parsed, reason := parse(k.Type, k.Default)
	if reason != "" {
		panic("config: the default of " + k.Name + " is invalid: " + reason)
	}
	return value{text: format(parsed), parsed: parsed, isSet: true}
}

// assign checks one setting and takes it.
func (c *Config) assign(s setting) (warning string, err error) {
	k, ok := Lookup(s.key)
	if !ok {
		if k, ok = ofListener(s.key); !ok {
			return c.unknown(s), nil
		}
	}
	if s.missing && k.Meaning != Accepted {
		return "", &Error{Key: s.key, Value: s.written, Reason: s.unresolved, Source: s.source}
	}
	parsed, err := k.checkSet(normalize(s.key, s.text))
	if err != nil {
		var e *Error
		if errors.As(err, &e) {
			e.Key, e.Source = s.key, s.source
			if s.written != "" {
				e.Value, e.Reason, e.Text = s.written, hiddenReason(s.key), ""
			}
		}
		return "", err
	}
	c.values[s.key] = value{text: format(parsed), written: s.written, parsed: parsed, origin: s.origin, source: s.source, isSet: true}
	switch {
	case s.unresolved != "":
		return fmt.Sprintf("%s (%s)", s.unresolved, s.source), nil
	case IgnoresValue(k.Name, format(parsed)):
		return fmt.Sprintf("this value has no effect in StreamBus and is ignored (%s)", s.source), nil
	case k.Meaning != Accepted || format(parsed) == k.defaultValue().text || s.key != k.Name: // those of listeners: see withoutListener
		return "", nil
	case withoutEffect[k.Name] != "":
		return fmt.Sprintf("it has no effect in StreamBus: %s (%s)", withoutEffect[k.Name], s.source), nil
	}
	return fmt.Sprintf("it has no effect in StreamBus and is ignored (%s)", s.source), nil
}

// hiddenReason stands for a reason that could tell something about a provider's value.
func hiddenReason(key string) string {
	return "the referenced value is invalid; for details run streambus config print --set " + key + "=VALUE"
}

// unknown returns a warning about a key that is not in the table, or nothing if a provider uses the key.
func (c *Config) unknown(s setting) string {
	if name, ok := strings.CutPrefix(s.key, "config.providers."); ok {
		if name, _, _ = strings.Cut(name, "."); slices.Contains(c.List("config.providers"), name) {
			return ""
		}
		return fmt.Sprintf("this provider is not in config.providers (%s)", s.source)
	}
	if s.key == "zookeeper.connect" {
		return fmt.Sprintf("ZooKeeper is not used: each broker is a separate cluster unless controller.quorum.voters is set on all of them (%s)", s.source)
	}
	for prefix, what := range prefixes {
		if strings.HasPrefix(s.key, prefix) {
			return fmt.Sprintf("%s; it has no effect in StreamBus (%s)", what, s.source)
		}
	}
	return withHint(fmt.Sprintf("unknown property; it is ignored (%s)", s.source), NameHint(BrokerScope, s.key))
}

// prefixes open families of keys that Kafka hands to plugins or to one listener.
var prefixes = map[string]string{
	"listener.name.": "a per-listener setting",
	"rsm.config.":    "a setting of a remote storage plugin",
	"rlmm.config.":   "a setting of a remote metadata plugin",
	"zookeeper.":     "a ZooKeeper setting",
	"telemetry.":     "a setting of a telemetry plugin",
}
