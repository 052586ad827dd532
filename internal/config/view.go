package config

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// View is the configuration as one listener sees it, or one SASL mechanism of a listener. For each property the first of these names counts
// that is set:
//
//	listener.name.NAME.MECHANISM.PROPERTY   NAME and MECHANISM in lower case
//	listener.name.NAME.PROPERTY
//	PROPERTY
//
// Like Config, a View follows what is set while the broker runs.
type View struct {
	c        *Config
	prefixes []string // the most special one first
}

// Listener returns the view of a listener.
func (c *Config) Listener(name string) View {
	return View{c, []string{"listener.name." + strings.ToLower(name) + "."}}
}

// Mechanism returns the view of one mechanism of the listener.
func (v View) Mechanism(name string) View {
	return View{v.c, slices.Insert(slices.Clone(v.prefixes), 0, v.prefixes[len(v.prefixes)-1]+strings.ToLower(name)+".")}
}

// Name returns the name under which the value of a property stands. Messages must use it, so that the user finds the line.
func (v View) Name(property string) string {
	for _, prefix := range v.prefixes {
		if isSetUnder(v.c, prefix+property) {
			return prefix + property
		}
	}
	return property
}

// Own tells whether a property is set for this listener or mechanism, and not only for all.
func (v View) Own(property string) bool { return v.Name(property) != property }

// IsSet is Config.IsSet as the listener sees it, and so are the methods below.
func (v View) IsSet(property string) bool { return v.c.IsSet(v.Name(property)) }

// Origin says where the value came from.
func (v View) Origin(property string) Origin { return v.c.Origin(v.Name(property)) }

// String reads a property of any type as text.
func (v View) String(property string) string { return v.c.String(v.Name(property)) }

// Secret reads a property of type Password.
func (v View) Secret(property string) Secret { return v.c.Secret(v.Name(property)) }

// Bool reads a boolean property.
func (v View) Bool(property string) bool { return v.c.Bool(v.Name(property)) }

// Int reads an int or short property.
func (v View) Int(property string) int { return v.c.Int(v.Name(property)) }

// List reads a list property. The result is shared: don't change it.
func (v View) List(property string) []string { return v.c.List(v.Name(property)) }

// Duration reads a property whose unit is in its name.
func (v View) Duration(property string) time.Duration { return v.c.Duration(v.Name(property)) }

// Shown is the value as messages may show it: a reference to a provider in place of what it stands for.
func (v View) Shown(property string) string {
	x := v.c.get(v.Name(property))
	return cmp.Or(x.written, x.text)
}

// Error returns the error about the value that a property has now. The reason is the end of a sentence, and must not contain the value.
func (v View) Error(property, reason string) error {
	return &Error{Key: v.Name(property), Value: v.Shown(property), Reason: reason, Source: v.c.get(v.Name(property)).source}
}

// isSetUnder tells whether a value is set under this name, which may be that of one listener.
func isSetUnder(c *Config, name string) bool {
	if o := c.overlay.Load(); o != nil {
		if _, ok := o.values[name]; ok {
			return true
		}
	}
	_, ok := c.values[name]
	return ok
}

// ofListener finds the row of a property that is set for one listener, or for one mechanism of a listener:
// listener.name.NAME.PROPERTY and listener.name.NAME.MECHANISM.PROPERTY.
func ofListener(name string) (*Key, bool) {
	base, ok := listenerBase(name)
	if !ok {
		return nil, false
	}
	if k, ok := Lookup(base); ok {
		return k, true
	}
	_, property, _ := strings.Cut(base, ".")
	if !strings.HasPrefix(property, "sasl.") && property != "connections.max.reauth.ms" {
		return nil, false
	}
	return Lookup(property)
}
