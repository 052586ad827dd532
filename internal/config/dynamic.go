package config

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Dynamic holds the properties that are set on running brokers, as they were written. Some are secrets, for example
// listener.name.X.sasl.jaas.config: names may be logged, values never.
type Dynamic struct {
	Broker  map[string]string // of this broker; wins
	Cluster map[string]string // of all brokers
}

// overlay holds the parsed values of a Dynamic. They replace the values from the start. An overlay never changes.
type overlay struct {
	dynamic Dynamic
	values  map[string]value
}

// SetDynamic replaces all properties that were set while the broker runs. It keeps the maps: don't change them afterwards.
// Properties that can't be used are ignored, and their names returned; another version of the broker may have accepted them.
// Any goroutine may call SetDynamic. Readers see either all of the new values or none.
//
// The methods that read a property see the new value from then on. Code that copied a value earlier must be told: node.configure
// does that before partition.Manager sees the same change, because topics take their defaults from here.
func (c *Config) SetDynamic(d Dynamic) (bad []string) {
	o, bad := newOverlay(c, d)
	for {
		var e *Error
		if !errors.As(checkRules(c.under(o)), &e) {
			break
		}
		if _, ok := o.values[e.Key]; !ok {
			break // the fault is in a value from the start, which was checked alone
		}
		delete(o.values, e.Key)
		bad = append(bad, e.Key)
	}
	c.overlay.Store(o)
	return bad
}

// newOverlay parses the properties, and returns the names of those that can't be used.
func newOverlay(c *Config, d Dynamic) (o *overlay, bad []string) {
	o = &overlay{dynamic: d, values: map[string]value{}}
	for _, layer := range []struct {
		set    map[string]string
		origin Origin
	}{{d.Cluster, OriginCluster}, {d.Broker, OriginBroker}} {
		for _, name := range slices.Sorted(maps.Keys(layer.set)) {
			k, known := Lookup(name)
			of, listener := ofListener(name)
			if listener {
				k = of
			}
			switch {
			case !known && !listener: // a rate of throttling or a plugin's
				continue
			case isIgnored(c.List(ignoreProperty), name):
				continue
			case readOnly(name) || layer.origin == OriginCluster && ofOneBroker(name):
				bad = append(bad, name)
				continue
			}
			s := resolveDynamic(c, k, name, layer.set[name])
			parsed, err := k.checkSet(s.text)
			if err == nil && !s.missing {
				o.values[name] = value{text: format(parsed), written: s.written, parsed: parsed, origin: layer.origin, source: "set while the broker runs", isSet: true}
				continue
			}
			bad = append(bad, name)
			// If a provider fails, the last value stays. The static one could bring back users that were removed.
			if last := c.overlay.Load(); s.written != "" && last != nil && last.values[name].isSet {
				o.values[name] = last.values[name]
			}
		}
	}
	return o, bad
}

// under returns the values that the broker would have with o in place of the current overlay.
func (c *Config) under(o *overlay) valuesByName {
	return func(name string) value {
		if v, ok := o.values[name]; ok {
			return v
		}
		return c.withDerived(name, c.values[name])
	}
}

// Dynamic returns the last argument of SetDynamic. Don't change the maps.
func (c *Config) Dynamic() Dynamic {
	if o := c.overlay.Load(); o != nil {
		return o.dynamic
	}
	return Dynamic{}
}

// throttles are the properties that can only be set on a running broker.
var throttles = finish([]Key{
	{Name: "follower.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Valid: atLeast(0), Update: PerBroker, Meaning: Served,
		Doc: "Maximum bytes per second that this broker fetches for throttled replicas."},
	{Name: "leader.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Valid: atLeast(0), Update: PerBroker, Meaning: Served,
		Doc: "Maximum bytes per second that this broker sends for throttled replicas."},
	{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: Long, Default: "9223372036854775807", Valid: atLeast(0), Update: PerBroker, Meaning: Served,
		Doc: "Maximum bytes per second for moving replicas between this broker's log directories."},
}, BrokerScope)

// lookupDynamic finds the row of a property that is set on a running broker. For listener.name.NAME.PROPERTY, listener is true
// and the row is that of PROPERTY. ok is false for unknown properties, which may belong to a plugin.
func lookupDynamic(name string) (k *Key, listener bool, ok bool) {
	if k, ok := Lookup(name); ok {
		return k, false, true
	}
	for i := range throttles {
		if throttles[i].Name == name {
			return &throttles[i], false, true
		}
	}
	if strings.HasPrefix(name, clientCAUserPrefix) {
		return clientCAUserKey, false, true
	}
	if _, listener = listenerBase(name); listener {
		k, ok = ofListener(name)
	}
	return k, listener, ok
}

// listenerBase is what follows "listener.name.NAME." in a property's name.
func listenerBase(name string) (string, bool) {
	rest, ok := strings.CutPrefix(name, "listener.name.")
	if !ok {
		return "", false
	}
	_, base, ok := strings.Cut(rest, ".")
	return base, ok && base != ""
}

// HasDynamicEffect says whether a property that is set on a running broker changes what it does.
func HasDynamicEffect(name string) bool {
	k, listener, ok := lookupDynamic(name)
	return ok && k.Meaning != Accepted && (!listener || readForListeners(k.Name))
}
