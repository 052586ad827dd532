package sasl

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/security"
)

// LogWarnings reports settings that do not have their full effect, once all listeners are open. They are not errors, because nodes with
// different listeners or releases may share a file.
func (b *Builder) LogWarnings() {
	if len(b.directories) == 0 && len(b.o.Config.List(ldapURLs)) > 0 {
		b.o.Logger.Warn(ldapURLs + " has no effect on this node: add PLAIN to sasl.enabled.mechanisms, or to listener.name.admin.sasl.enabled.mechanisms")
	}
	b.warnOfLDAPSettings()
}

func (b *Builder) warnOfLDAPSettings() {
	const mechanisms = "sasl.enabled.mechanisms"
	isScram := func(name string) bool { return strings.HasPrefix(name, "SCRAM-") }
	admin := b.o.Config.Listener(config.AdminHTTP)
	if own := admin.List(mechanisms); admin.Own(mechanisms) && len(admin.Mechanism(security.PlainMechanism).List(ldapURLs)) > 0 &&
		slices.Contains(own, security.PlainMechanism) && !slices.ContainsFunc(own, isScram) && slices.ContainsFunc(b.o.Config.List(mechanisms), isScram) {
		b.o.Logger.Warn("SCRAM users cannot use the admin listener, even while the LDAP directory is unavailable: add their mechanism to " + admin.Name(mechanisms))
	}
	if strings.Contains(b.o.Config.String(ldapGroupFilter), ldap.InChainRule) {
		b.o.Logger.Warn("the in-chain filter times out in large directories: replace " + ldapGroupFilter + " with " + ldapGroupLookup + "=tokenGroups")
	}
}
