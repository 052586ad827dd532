package config

import "slices"

// derivedKeys are the properties whose default a node derives from its resources or its cluster. Until it does, the table's default applies.
var derivedKeys = []string{"default.replication.factor", "min.insync.replicas", "num.replica.fetchers", "max.incremental.fetch.session.cache.slots"}

// SetDerivedDefault replaces the default of one of derivedKeys. The methods that read or describe the property use it unless the property
// is set. Any goroutine may call it. It panics for another name.
func (c *Config) SetDerivedDefault(name string, n int) {
	if !slices.Contains(derivedKeys, name) {
		panic("config: the default of " + name + " is not derived")
	}
	c.derived.Store(name, value{text: format(int64(n)), parsed: int64(n), isSet: true})
}

// withDerived returns the derived default of a property if it has one and v is the table's default. Otherwise it returns v.
func (c *Config) withDerived(name string, v value) value {
	if v.origin == OriginDefault && slices.Contains(derivedKeys, name) {
		if derived, ok := c.derived.Load(name); ok {
			return derived.(value)
		}
	}
	return v
}
