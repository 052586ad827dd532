package config

import "slices"

// checkProtection refuses settings that somebody relies on for protection and that have no effect here.
func (c *Config) checkProtection() error {
	if class := c.String("authorizer.class.name"); class != "" && !slices.Contains(authorizers, class) {
		return c.bad("authorizer.class.name", "only Kafka's own authorizer is served: "+authorizers[0])
	}
	return checkPrincipalBuilder(c)
}

// checkPrincipalBuilder refuses a class that would give clients other names.
func checkPrincipalBuilder(c *Config) error {
	const property = "principal.builder.class"
	k, _ := Lookup(property)
	for name, v := range c.values {
		of, ok := ofListener(name)
		if (name == property || ok && of == k) && v.text != k.Default {
			return c.bad(name, "Java classes can't be loaded, and clients would have other names here")
		}
	}
	return nil
}

// withoutEffect says what a setting without effect does not do, where somebody may rely on it.
var withoutEffect = map[string]string{
	"alter.config.policy.class.name": "configurations change without being asked about",
	"client.quota.callback.class":    "clients have no quotas",
	"create.topic.policy.class.name": "topics are created without being asked about",
	"early.start.listeners":          "all listeners open at the same time",
}

// authorizers are the classes of Kafka that decide by ACLs. The second one, which kept them in ZooKeeper, is treated like the first.
var authorizers = []string{"org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"}

// withoutAuthorizer warns about settings of an authorizer where there is none, and about one that Kafka no longer has.
func withoutAuthorizer(c *Config) []Warning {
	class := c.String("authorizer.class.name")
	if class == authorizers[1] {
		return []Warning{{Key: "authorizer.class.name", Text: "Kafka 4 does not have it any more; " + authorizers[0] + " takes its place, and the ACLs that were in ZooKeeper must be made anew"}}
	}
	var warnings []Warning
	for _, key := range []string{"super.users", "allow.everyone.if.no.acl.found"} {
		if class == "" && c.Origin(key) != OriginDefault {
			warnings = append(warnings, Warning{Key: key, Text: "a setting of an authorizer; there is none (authorizer.class.name), and every client may do everything"})
		}
	}
	return warnings
}
