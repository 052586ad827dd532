package sasl

import "github.com/streambus/streambus/controller"

// LogWarnings reports settings that do not have their full effect, once all listeners are open. They are not errors, because nodes with
// different listeners or releases may share a file.
func (b *Builder) LogWarnings() {
	if len(b.directories) == 0 && len(b.o.Config.List(ldapURLs)) > 0 {
		b.o.Logger.Warn(ldapURLs + " has no effect on this node: add PLAIN to sasl.enabled.mechanisms, or to listener.name.admin.sasl.enabled.mechanisms")
	}
	if b.anyGroupsClaim() != "" && b.o.Image().Features()[controller.StreambusVersion] < controller.GroupACLLevel {
		b.o.Logger.Warn("nodes of older releases ignore the groups of tokens, and so their DENY ACLs: upgrade all nodes, then raise "+controller.StreambusVersion,
			"required", controller.GroupACLLevel)
	}
}
