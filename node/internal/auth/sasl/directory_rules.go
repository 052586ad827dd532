package sasl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// checkDirectoryRules is identityRules.check for LDAP: listeners that can find the same entry must give it the same name and groups.
// It goes by the search base, because one directory can have many URLs.
func checkDirectoryRules(c *config.Config, listeners []config.Listener) error {
	view := func(l config.Listener) config.View { return c.Listener(l.Name).Mechanism(security.PlainMechanism) }
	var seen []config.Listener
	for _, l := range listeners {
		v := view(l)
		if !offers(c, l, security.PlainMechanism) || len(v.List(ldapURLs)) == 0 {
			continue
		}
		for _, other := range seen {
			w := view(other)
			if property := namingDifference(v, w); property != "" && basesOverlap(v, w) {
				return &config.Error{Key: v.Name(property), Text: fmt.Sprintf("all listeners must give a directory user the same name and groups, or an ACL "+
					"would not apply to it everywhere: listener %s has %s=%s, but listener %s has %s=%s; set %s once, without a listener's prefix",
					other.Name, w.Name(property), w.Shown(property), l.Name, v.Name(property), v.Shown(property), property)}
			}
		}
		seen = append(seen, l)
	}
	return nil
}

func offers(c *config.Config, l config.Listener, mechanism string) bool {
	return l.SASL() && slices.Contains(c.Listener(l.Name).List("sasl.enabled.mechanisms"), mechanism)
}

// namingDifference returns a property for the name or the groups of an entry in which two listeners differ, or "".
func namingDifference(v, w config.View) string {
	for _, k := range config.Keys() {
		naming := k.Name == "sasl.ldap.user.name.attribute" || strings.HasPrefix(k.Name, "sasl.ldap.group.")
		if naming && !strings.EqualFold(v.String(k.Name), w.String(k.Name)) {
			return k.Name
		}
	}
	return ""
}

func basesOverlap(v, w config.View) bool {
	base := func(v config.View) string {
		return "," + strings.ToLower(strings.ReplaceAll(v.String("sasl.ldap.user.search.base"), " ", ""))
	}
	return strings.HasSuffix(base(v), base(w)) || strings.HasSuffix(base(w), base(v))
}
