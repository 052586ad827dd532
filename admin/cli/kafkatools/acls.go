package kafkatools

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

func aclsTool() *tool {
	return &tool{
		name: "kafka-acls", class: "org.apache.kafka.tools.AclCommand", short: "list, add and remove ACLs",
		example: "--bootstrap-server 127.0.0.1:9092 --add --allow-principal User:alice --producer --topic orders",
		about:   "This tool helps to manage acls on kafka.",
		options: []option{
			bootstrapOption, controllerOption, commandConfig,
			{name: "add", text: "Add ACLs."},
			{name: "remove", text: "Remove ACLs."},
			{name: "list", text: "List ACLs."},
			{name: "topic", value: "name", text: "Topic name; * for all."},
			{name: "group", value: "name", text: "Group id; * for all."},
			{name: "transactional-id", value: "id", text: "Transactional id; * for all."},
			{name: "delegation-token", value: "id", text: "Delegation token id; * for all."},
			{name: "user-principal", value: "User:name", text: "User resource, for creating and describing that user's delegation tokens."},
			{name: "cluster", text: "The cluster resource."},
			{name: "resource-pattern-type", value: "type", text: "Pattern type: literal or prefixed. --list and --remove also accept any and match."},
			{name: "allow-principal", value: "User:name", text: "Principal to allow."},
			{name: "deny-principal", value: "User:name", text: "Principal to deny."},
			{name: "allow-host", with: []string{"allow-principal"}, value: "address", text: "Host to allow. Default: all hosts."},
			{name: "deny-host", with: []string{"deny-principal"}, value: "address", text: "Host to deny. Default: all hosts."},
			{name: "operation", with: []string{"allow-principal", "deny-principal", "list"}, value: "name", text: "Operation to allow or deny: " + strings.Join(operations.ACLOperations, ", ") + ". Default: All."},
			{name: "principal", value: "User:name", optional: true, text: "With --list: only ACLs for this principal."},
			{name: "producer", with: []string{"allow-principal"}, text: "The operations that a producer needs."},
			{name: "consumer", with: []string{"allow-principal"}, text: "The operations that a consumer needs."},
			{name: "idempotent", text: "With --producer: include idempotent writes."},
			{name: "force", text: "Remove ACLs without asking for confirmation."},
		},
		run: runACLs, fail: failACLs,
	}
}

func failACLs(c *call, err error) int {
	e := asJava(err)
	message, class := operations.EscapeControl(e.message), e.class
	if kind, _ := operations.BrokerError(err); kind != nil {
		message, class = e.class+": "+message, "java.util.concurrent.ExecutionException"
	}
	fmt.Fprintf(c.Out, "Error while executing ACL command: %s\n%s: %s\n\n", message, class, message)
	return 1
}

func checkACLs(c *call) error {
	switch c.count("bootstrap-server", "bootstrap-controller") {
	case 2:
		return usageError("Only one of --bootstrap-server or --bootstrap-controller must be specified")
	case 0:
		return usageError("One of --bootstrap-server or --bootstrap-controller must be specified")
	}
	if c.count("add", "remove", "list") != 1 {
		return usageError("Command must include exactly one action: --list, --add, --remove. ")
	}
	for _, rule := range [][]string{
		{"list", "producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"},
		{"producer", "operation", "deny-principal", "deny-host"}, {"consumer", "operation", "deny-principal", "deny-host"},
	} {
		if err := c.exclude(rule[0], rule[1:]...); err != nil {
			return err
		}
	}
	switch {
	case c.has("principal") && !c.has("list"):
		return usageError("The --principal option is only available if --list is set")
	case c.has("producer") && !c.has("topic"):
		return usageError("With --producer you must specify a --topic")
	case c.has("idempotent") && !c.has("producer"):
		return usageError("The --idempotent option is only available if --producer is set")
	case c.has("consumer") && (c.count("topic", "group") < 2 || !c.has("producer") && c.count("cluster", "transactional-id") > 0):
		return usageError("With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.")
	}
	return nil
}

// selectionOf reads the options as the commands of streambus do, and checks them as Kafka does.
func selectionOf(c *call) (operations.ACLSelection, error) {
	s := operations.ACLSelection{
		Topics: c.values["topic"], Groups: c.values["group"], TransactionalIDs: c.values["transactional-id"], DelegationTokens: c.values["delegation-token"],
		Users: c.values["user-principal"], ExactUsers: true, Cluster: c.has("cluster"),
		AllowPrincipals: c.values["allow-principal"], DenyPrincipals: c.values["deny-principal"], AllowHosts: c.values["allow-host"], DenyHosts: c.values["deny-host"],
		Operations: c.values["operation"], Producer: c.has("producer"), Consumer: c.has("consumer"), Idempotent: c.has("idempotent"),
		Force: true, // Kafka's tool accepts any name
	}
	pattern, err := c.one("resource-pattern-type", "literal")
	if err != nil {
		return s, err
	}
	if !slices.Contains(operations.ACLPatterns, strings.ToLower(pattern)) {
		return s, javaError{"joptsimple.OptionArgumentConversionException", fmt.Sprintf("Cannot parse argument '%s' of option resource-pattern-type", pattern)}
	}
	if c.has("add") && !slices.Contains(operations.ACLPatterns[:2], strings.ToLower(pattern)) {
		return s, usagef("A '--resource-pattern-type' value of '%s' is not valid when adding acls.", strings.ToUpper(pattern))
	}
	for _, p := range slices.Concat(s.AllowPrincipals, s.DenyPrincipals, c.values["principal"]) {
		if !strings.Contains(p, ":") {
			return s, illegalArgument("expected a string in format principalType:principalName but got %s", p)
		}
	}
	if slices.ContainsFunc(slices.Concat(s.AllowHosts, s.DenyHosts), func(host string) bool { return strings.TrimSpace(host) == "" }) {
		return s, usageError("A host is empty. Use * for all hosts.")
	}
	if len(s.AllowPrincipals) == 0 { // package operations would take a host alone for the ACLs of every principal
		s.AllowHosts = nil
	}
	if len(s.DenyPrincipals) == 0 {
		s.DenyHosts = nil
	}
	dropIgnoredResources(c, &s, strings.ToLower(pattern))
	if len(s.Topics)+len(s.Groups)+len(s.TransactionalIDs)+len(s.DelegationTokens)+len(s.Users) > 0 || s.Cluster {
		s.Pattern = pattern
	} else if !c.has("list") {
		return s, usageError("You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>")
	}
	return s, nil
}

// dropIgnoredResources removes the resources that Kafka's tool ignores beside a shortcut or a pattern type.
func dropIgnoredResources(c *call, s *operations.ACLSelection, pattern string) {
	ignore := func(name, reason string) bool {
		if c.has(name) {
			c.warn(c.tool.class, "Option --"+name+" has no effect "+reason)
		}
		return c.has(name)
	}
	if s.Producer && !s.Consumer && ignore("group", "with --producer alone") {
		s.Groups = nil
	}
	if s.Producer || s.Consumer {
		const reason = "with --producer or --consumer"
		if ignore("cluster", reason) {
			s.Cluster = false
		}
		if ignore("delegation-token", reason) {
			s.DelegationTokens = nil
		}
		if ignore("user-principal", reason) {
			s.Users = nil
		}
	}
	if s.Cluster && pattern != "literal" && ignore("cluster", "with --resource-pattern-type "+pattern) {
		s.Cluster = false
	}
}

func runACLs(c *call) error {
	if err := checkACLs(c); err != nil {
		return err
	}
	s, err := selectionOf(c)
	if err != nil {
		return err
	}
	if c.has("add") && len(s.AllowPrincipals)+len(s.DenyPrincipals) == 0 {
		return usageError("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
	}
	run := listACLs
	switch {
	case c.has("add"):
		run = addACLs
	case c.has("remove"):
		run = removeACLs
	}
	err = c.withAdmin("describeAcls", func(a *admin) error { return run(c, a.target, s) })
	var usage *operations.UsageError
	if errors.As(err, &usage) {
		return usageError(usage.Error())
	}
	return err
}

// resourceText formats an ACL's resource pattern as Java does.
func resourceText(a operations.ACL) string {
	return fmt.Sprintf("ResourcePattern(resourceType=%s, name=%s, patternType=%s)", a.ResourceType, operations.EscapeControl(a.ResourceName), a.PatternType)
}

func entryText(a operations.ACL) string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%s)", operations.EscapeControl(a.Principal), operations.EscapeControl(a.Host), a.Operation, a.Permission)
}

// byResource calls print for the ACLs of each resource. The list is sorted.
func byResource(list []operations.ACL, print func(resource string, entries []string)) {
	for i := 0; i < len(list); {
		resource, entries := resourceText(list[i]), []string{}
		for ; i < len(list) && resourceText(list[i]) == resource; i++ {
			entries = append(entries, "\t"+entryText(list[i]))
		}
		print(resource, entries)
	}
}

func addACLs(c *call, t operations.Target, s operations.ACLSelection) error {
	wanted, err := s.Complete()
	if err != nil {
		return err
	}
	existing, err := operations.ListACLs(c.ctx, t, s)
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(wanted), func(a operations.ACL) bool {
		if !slices.Contains(existing, a) {
			return false
		}
		fmt.Fprintf(c.Out, "Acl (pattern=%s, entry=%s) already exists.\n", resourceText(a), entryText(a))
		return true
	})
	byResource(missing, func(resource string, entries []string) {
		fmt.Fprintf(c.Out, "Adding ACLs for resource `%s`: \n %s\n\n", resource, strings.Join(entries, "\n"))
	})
	if len(missing) == 0 {
		return nil
	}
	changes, err := operations.AddACLs(c.ctx, t, s)
	return reportPartialACLs(c, changes, err)
}

// reportPartialACLs prints the changes that a failed command did apply.
func reportPartialACLs(c *call, changes operations.ACLChanges, err error) error {
	for _, a := range changes {
		if err != nil && a.Change != "existed" {
			fmt.Fprintf(c.Out, "Acl (pattern=%s, entry=%s) was %s.\n", resourceText(a.ACL), entryText(a.ACL), a.Change)
		}
	}
	return err
}

func listACLs(c *call, t operations.Target, s operations.ACLSelection) error {
	list, err := operations.ListACLs(c.ctx, t, s)
	if err != nil {
		return err
	}
	show := func(list operations.ACLList) {
		byResource(list, func(resource string, entries []string) {
			fmt.Fprintf(c.Out, "Current ACLs for resource `%s`:\n%s\n\n", resource, strings.Join(entries, "\n"))
		})
	}
	if len(c.values["principal"]) == 0 {
		show(list)
	}
	for _, p := range c.values["principal"] {
		fmt.Fprintf(c.Out, "ACLs for principal `%s`\n", operations.EscapeControl(p))
		show(slices.DeleteFunc(slices.Clone(list), func(a operations.ACL) bool { return a.Principal != strings.TrimSpace(p) }))
	}
	return nil
}

// removeACLs removes, without principals, all ACLs of the resources. Otherwise it removes what --add would add for the same options.
func removeACLs(c *call, t operations.Target, s operations.ACLSelection) error {
	if len(s.AllowPrincipals)+len(s.DenyPrincipals) == 0 {
		s.Operations, s.Producer, s.Consumer = nil, false, false
	} else {
		addable := s
		addable.Pattern = "literal"
		if _, err := addable.Complete(); err != nil { // an operation that a resource does not have
			return err
		}
		if len(s.Operations) == 0 && !s.Producer && !s.Consumer {
			s.Operations = []string{"All"}
		}
		if len(s.AllowPrincipals) > 0 && len(s.AllowHosts) == 0 {
			s.AllowHosts = []string{"*"}
		}
		if len(s.DenyPrincipals) > 0 && len(s.DenyHosts) == 0 {
			s.DenyHosts = []string{"*"}
		}
	}
	o := operations.RemoveACLsOptions{Selection: s}
	if !c.has("force") {
		o.Confirm = func(list operations.ACLList) error { return confirmACLs(c, list) }
	}
	changes, err := operations.RemoveACLs(c.ctx, t, o)
	return reportPartialACLs(c, changes, err)
}

// confirmACLs prompts once for all matching ACLs. Kafka prompts for each resource.
func confirmACLs(c *call, list operations.ACLList) error {
	byResource(list, func(resource string, entries []string) {
		fmt.Fprintf(c.Out, "%s\n from resource `%s`\n", strings.Join(entries, "\n"), resource)
	})
	fmt.Fprintln(c.Out, "Are you sure you want to remove these ACLs? (y/n)")
	reply, err := bufio.NewReader(c.In).ReadString('\n')
	if reply == "" && err != nil {
		return illegalArgument("No ACL was removed, because there is no input to confirm it. Use --force in scripts.")
	}
	if !strings.EqualFold(strings.TrimSpace(reply), "y") {
		return exit(0)
	}
	return nil
}
