package config

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
)

// CheckDynamic returns an error if these properties can't be set on a running broker. set is everything that would then be set on
// this broker or, without perBroker, on all brokers. The texts are Kafka's, because tools and people search for them.
func (c *Config) CheckDynamic(set map[string]string, perBroker bool) error {
	names := slices.Sorted(maps.Keys(set))
	for _, rule := range []struct {
		refuses func(name string) bool
		text    string
	}{
		{readOnly, "Cannot update these configs dynamically"},
		{needsListener, "These security configs can be dynamically updated only per-listener using the listener prefix"},
	} {
		if err := refuse(names, rule.refuses, rule.text); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := checkDynamicSetting(c, name, set[name]); err != nil {
			return err
		}
	}
	if !perBroker {
		if err := refuse(names, ofOneBroker, "Cannot update these configs at default cluster level, broker id must be specified"); err != nil {
			return err
		}
	}
	err := c.checkInEffect(names, set, perBroker)
	if e := (*Error)(nil); errors.As(err, &e) && reference.MatchString(set[e.Key]) {
		return &Error{Key: e.Key, Text: e.Key + ": " + hiddenReason(e.Key)}
	}
	return err
}

// checkInEffect checks the values that the broker would have, against each other and against the current ones.
func (c *Config) checkInEffect(names []string, set map[string]string, perBroker bool) error {
	get := c.under(nextOverlay(c, set, perBroker))
	if err := checkRules(get); err != nil {
		return err
	}
	for _, name := range names {
		k, known := Lookup(name)
		if !known {
			continue
		}
		if needsRestart(k) && !same(get(name), c.values[name]) {
			return &Error{Key: name, Text: name + " cannot be changed dynamically: restart the broker with the new value"}
		}
		now := c.Int64(name)
		if c.Origin(name) == OriginDefault && slices.Contains(derivedKeys, name) {
			now = min(now, get.number(name)) // any lower value is allowed, because the derived one differs between brokers
		}
		if err := checkChange(name, now, get); err != nil {
			return err
		}
	}
	return nil
}

// nextOverlay is what would be set while the broker runs.
func nextOverlay(c *Config, set map[string]string, perBroker bool) *overlay {
	next := c.Dynamic()
	if perBroker {
		next.Broker = set
	} else {
		next.Cluster = set
	}
	o, _ := newOverlay(c, next)
	return o
}

// Preview returns the configuration that the broker would have if these properties were set while it runs.
func Preview(c *Config, set map[string]string, perBroker bool) *Config {
	next := &Config{values: c.values, providers: c.providers, hostname: c.hostname, canonical: c.canonical}
	next.overlay.Store(nextOverlay(c, set, perBroker))
	return next
}

// OfListener tells whether a name is that of a property of one listener.
func OfListener(name string) bool { return strings.HasPrefix(name, "listener.name.") }

func refuse(names []string, refuses func(string) bool, text string) error {
	var refused []string
	for _, name := range names {
		if refuses(name) {
			refused = append(refused, name)
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return &Error{Key: refused[0], Text: withHint(text+": ["+strings.Join(refused, ", ")+"]", readOnlyHint(refused[0]))}
}

// readOnly includes loginKeys with a listener's prefix, or ALTER_CONFIGS would suffice to send users' passwords to another server.
func readOnly(name string) bool {
	if k, ok := ofListener(name); ok {
		return slices.ContainsFunc(loginKeys, func(login Key) bool { return login.Name == k.Name })
	}
	k, ok := Lookup(name)
	return ok && k.Update == ReadOnly
}

// needsListener reports whether a property is a key or certificate, which belongs to one listener.
func needsListener(name string) bool {
	return name == "ssl.key.password" || strings.HasPrefix(name, "ssl.keystore.") || strings.HasPrefix(name, "ssl.truststore.")
}

// ofOneBroker reports whether a property can be set only for a single broker, not for all.
func ofOneBroker(name string) bool {
	if base, ok := listenerBase(name); ok {
		return base != "max.connections" && base != "max.connection.creation.rate" && base != "num.network.threads"
	}
	k, ok := Lookup(name)
	return ok && k.Update == PerBroker
}

// needsRestart reports whether Kafka can change a property of a running broker and StreamBus can't. These are the properties of
// listeners, and config.providers, because providers are created only at the start.
func needsRestart(k *Key) bool {
	return k.Update == PerBroker && k.Name != "cordoned.log.dirs" || k.Name == "config.providers"
}

// same tells whether two values are equal. The texts of secrets always are.
func same(a, b value) bool {
	secret, _ := a.parsed.(Secret)
	other, _ := b.parsed.(Secret)
	return a.text == b.text && secret.Equal(other)
}

// checkDynamicSetting resolves and checks one value. Errors never show what a provider has returned.
func checkDynamicSetting(c *Config, name, text string) error {
	k, _, ok := lookupDynamic(name)
	if !ok || isIgnored(c.List(ignoreProperty), name) {
		return nil
	}
	s := resolveDynamic(c, k, name, text)
	switch {
	case s.missing:
		return &Error{Key: name, Value: s.written, Reason: s.unresolved}
	case s.unresolved != "":
		return &Error{Key: name, Text: name + " refers to a config provider that is not in this broker's config.providers"}
	case s.written != "" && readFromMetadata(k):
		return &Error{Key: name, Value: s.written, Reason: "as a dynamic config it must be a literal value"}
	}
	err := cmp.Or(checkDynamicValue(k, name, s.text), checkProtective(s))
	if err != nil && s.written != "" {
		return &Error{Key: name, Value: s.written, Reason: hiddenReason(name)}
	}
	return err
}

// checkDynamicValue checks one value by its type and range.
func checkDynamicValue(k *Key, name, text string) error {
	parsed, err := k.check(text)
	if err != nil {
		return err
	}
	switch {
	case k.Type == Class && parsed != k.Default:
		return &Error{Key: name, Value: text, Reason: "Class " + text + " could not be found."}
	case name == "metric.reporters" && len(parsed.([]string)) > 0 && !slices.Equal(parsed.([]string), []string{k.Default}):
		return &Error{Key: name, Value: text, Reason: "Java classes can't be loaded; metrics are served on admin.listener"}
	}
	return nil
}
