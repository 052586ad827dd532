package compat

import (
	"strings"
	"testing"
)

// TestKafkaSecurityTools runs kafka-acls, and kafka-configs for users, client ids and addresses.
func TestKafkaSecurityTools(t *testing.T) {
	parallel(t)
	needJava(t)
	b := startBroker(t, "--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS")
	x := startTools(t, b)
	t.Run("acls", func(t *testing.T) { toolsOfACLs(t, x) })
	t.Run("quotas", func(t *testing.T) { toolsOfQuotas(t, x) })
	t.Run("scram", func(t *testing.T) { toolsOfScram(t, x) })
}

func toolsOfACLs(t *testing.T, x *toolbox) {
	x.run(t, tool("AclCommand --add --allow-principal User:alice --producer --topic orders"), "Adding ACLs for resource `ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)`:")
	x.run(t, tool("AclCommand --add --allow-principal User:* --deny-principal User:bob --deny-host 10.0.0.0/8 --operation Read --topic team- --resource-pattern-type prefixed"))
	x.soon(t, tool("AclCommand --list"), "(principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW)", "(principal=User:alice, host=*, operation=CREATE, permissionType=ALLOW)",
		"(principal=User:bob, host=10.0.0.0/8, operation=READ, permissionType=DENY)")
	out := x.run(t, tool("AclCommand --list --topic team-a --resource-pattern-type match"), "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=team-, patternType=PREFIXED)`:")
	if strings.Contains(out, "orders") {
		t.Errorf("a topic of another name:\n%s", out)
	}
	x.refused(t, tool("AclCommand --add --allow-principal User:alice --allow-host 10.0.0.0/40 --operation Read --topic orders"), "Invalid CIDR notation '10.0.0.0/40'")
	x.run(t, tool("AclCommand --remove --force --topic orders"))
	x.soon(t, tool("AclCommand --list --principal User:bob"), "(principal=User:bob, host=10.0.0.0/8, operation=READ, permissionType=DENY)")
	if out := x.run(t, tool("AclCommand --list")); strings.Contains(out, "alice") {
		t.Errorf("they are still there:\n%s", out)
	}
}

func toolsOfQuotas(t *testing.T, x *toolbox) {
	x.run(t, tool(configCommand+"--alter --entity-type users --entity-name alice --add-config producer_byte_rate=1024,consumer_byte_rate=2048"), "Completed updating config for user alice.")
	x.run(t, tool(configCommand+"--alter --user-defaults --client app --add-config request_percentage=200"))
	x.run(t, tool(configCommand+"--alter --entity-type ips --entity-name 10.0.0.1 --add-config connection_creation_rate=5"))
	x.soon(t, tool(configCommand+"--describe --user alice"), "Quota configs for user-principal 'alice' are ...")
	x.soon(t, tool(configCommand+"--describe --entity-type ips"), "Quota configs for ip '10.0.0.1' are connection_creation_rate=5.0")
	x.soon(t, tool(configCommand+"--describe --entity-type users --entity-type clients"), "Quota configs for the default user-principal, client-id 'app' are request_percentage=200.0")
	x.refused(t, tool(configCommand+"--alter --user alice --add-config producer_byte_rate=-1"), "must be greater than 0")
	x.run(t, tool(configCommand+"--alter --user alice --delete-config producer_byte_rate"))
	x.soon(t, tool(configCommand+"--describe --user alice"), "Quota configs for user-principal 'alice' are consumer_byte_rate=2048.0")
}

func toolsOfScram(t *testing.T, x *toolbox) {
	x.refused(t, tool(configCommand+"--alter --user carol --add-config SCRAM-SHA-256=[password=secret],SCRAM-SHA-512=[password=secret]"), "A user credential cannot be altered twice in the same request")
	x.run(t, tool(configCommand+"--alter --user dave --add-config SCRAM-SHA-512=[iterations=8192,password=secret]"), "Completed updating config for user dave.")
	x.soon(t, tool(configCommand+"--describe --user dave"), "SCRAM credential configs for user-principal 'dave' are SCRAM-SHA-512=iterations=8192")
	x.run(t, tool(configCommand+"--alter --user dave --delete-config SCRAM-SHA-512"))
	if out := x.run(t, tool(configCommand+"--describe --user dave")); strings.Contains(out, "SCRAM-SHA-512") {
		t.Errorf("the credential is still there:\n%s", out)
	}
}
