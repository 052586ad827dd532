package operations

import (
	"slices"
	"strings"
)

// ACLSelection holds the flags of the acl commands. AddACLs adds an ACL for each combination. ListACLs and RemoveACLs use it as a filter,
// in which an omitted field matches any value.
type ACLSelection struct {
	Topics, Groups, TransactionalIDs, DelegationTokens, Users []string
	Cluster                                                   bool
	Pattern                                                   string // one of ACLPatterns; empty: literal
	ExactUsers                                                bool   // Users are resource names as they are; otherwise NAME stands for User:NAME

	Principals                      []string // filters only: allowed or denied. User:NAME, or NAME
	AllowPrincipals, DenyPrincipals []string
	AllowHosts, DenyHosts           []string // empty: all
	Operations                      []string // ACLOperations, in any case; empty: all
	Producer, Consumer, Idempotent  bool     // the operations that such a client needs, in place of Operations

	Force bool // AddACLs also adds ACLs that have NameProblems

	exact bool // spaces around a name are part of it
}

// name returns a resource name, principal or host as it is compared.
func (s *ACLSelection) name(text string) string {
	if s.exact {
		return text
	}
	return strings.TrimSpace(text)
}

// principal is principalOf for a name of the selection.
func (s *ACLSelection) principal(text string) (string, error) {
	principal, err := principalOf(text)
	return strings.TrimSuffix(principal, strings.TrimSpace(text)) + s.name(text), err
}

// checkHosts rejects an empty host, which a change would take forevery host.
func (s *ACLSelection) checkHosts() error {
	for _, host := range slices.Concat(s.AllowHosts, s.DenyHosts) {
		if strings.TrimSpace(host) == "" {
			return Usagef("a host is empty: specify an IP address, or * for the ACLs that apply to all hosts")
		}
	}
	return nil
}

// combinations returns an ACL for each combination of a resource with a principal, a host and an operation. Fields that the selection
// leaves open are empty.
func (s *ACLSelection) combinations() ([]ACL, error) {
	resources, err := s.resources()
	if err != nil {
		return nil, err
	}
	who, err := s.principals()
	if err != nil {
		return nil, err
	}
	var list []ACL
	for _, r := range resources {
		operations, err := s.operations(r.ResourceType)
		if err != nil {
			return nil, err
		}
		for _, w := range who {
			for _, o := range operations {
				a := w
				a.ResourceType, a.ResourceName, a.PatternType, a.Operation = r.ResourceType, r.ResourceName, r.PatternType, o
				list = append(list, a)
			}
		}
	}
	slices.SortFunc(list, compareACLs)
	return slices.Compact(list), nil
}

// resources returns ACLs of which only the resource is set.
func (s *ACLSelection) resources() ([]ACL, error) {
	pattern := "LITERAL"
	if s.Pattern != "" {
		known, err := knownNames("pattern", []string{s.Pattern}, ACLPatterns)
		if err != nil {
			return nil, err
		}
		pattern = strings.ToUpper(known[0])
	}
	var list []ACL
	for _, kind := range []struct {
		name  string
		names []string
	}{
		{"TOPIC", s.Topics}, {"GROUP", s.Groups}, {"TRANSACTIONAL_ID", s.TransactionalIDs}, {"DELEGATION_TOKEN", s.DelegationTokens}, {"USER", s.Users},
	} {
		for _, name := range kind.names {
			name = s.name(name)
			if strings.TrimSpace(name) == "" {
				return nil, Usagef("the resource name is empty")
			}
			if kind.name == "USER" && name != "*" && !s.ExactUsers {
				var err error
				name, err = s.principal(name)
				if err != nil {
					return nil, err
				}
			}
			list = append(list, ACL{ResourceType: kind.name, ResourceName: name, PatternType: pattern})
		}
	}
	if s.Cluster || s.Idempotent {
		list = append(list, ACL{ResourceType: "CLUSTER", ResourceName: clusterName, PatternType: "LITERAL"})
	}
	if len(list) == 0 {
		if s.Pattern != "" {
			return nil, Usagef("a pattern type requires a resource name")
		}
		list = []ACL{{}}
	}
	return list, s.checkRoles()
}

// checkRoles validates the Producer, Consumer and Idempotent shortcuts.
func (s *ACLSelection) checkRoles() error {
	switch {
	case s.Idempotent && !s.Producer:
		return Usagef("idempotent requires the producer option")
	case (s.Producer || s.Consumer) && len(s.Operations) > 0:
		return Usagef("operations cannot be combined with the producer or consumer option")
	case (s.Producer || s.Consumer) && len(s.Topics) == 0:
		return Usagef("a producer or consumer needs a topic")
	case s.Consumer && len(s.Groups) == 0:
		return Usagef("a consumer needs a group")
	}
	return nil
}

// principals returns ACLs of which only the principal, the host and the permission are set.
func (s *ACLSelection) principals() ([]ACL, error) {
	var list []ACL
	for _, side := range []struct {
		permission        string
		principals, hosts []string
	}{{"", s.Principals, nil}, {"ALLOW", s.AllowPrincipals, s.AllowHosts}, {"DENY", s.DenyPrincipals, s.DenyHosts}} {
		if len(side.principals)+len(side.hosts) == 0 {
			continue
		}
		var names []string
		for _, p := range side.principals {
			name, err := s.principal(p)
			if err != nil {
				return nil, err
			}
			names = append(names, name)
		}
		for _, name := range orAny(names) {
			for _, host := range orAny(side.hosts) {
				list = append(list, ACL{Principal: name, Host: s.name(host), Permission: side.permission})
			}
		}
	}
	if len(list) == 0 {
		list = []ACL{{}}
	}
	return list, nil
}

func orAny(list []string) []string {
	if len(list) == 0 {
		return []string{""}
	}
	return list
}

// operations returns the selected operations for a type of resource.
func (s *ACLSelection) operations(resourceType string) ([]string, error) {
	if !s.Producer && !s.Consumer {
		normal := make([]string, len(s.Operations))
		for i, o := range s.Operations { // Kafka writes DescribeConfigs, DESCRIBE_CONFIGS and describe-configs
			normal[i] = o
			bare := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(o), "_", ""), "-", "")
			for _, known := range ACLOperations {
				if strings.EqualFold(strings.ReplaceAll(known, "_", ""), bare) {
					normal[i] = known
				}
			}
		}
		list, err := knownNames("operation", normal, ACLOperations)
		return orAny(list), err
	}
	var list []string
	if s.Producer {
		list = append(list, map[string][]string{
			"TOPIC": {"WRITE", "DESCRIBE", "CREATE"}, "TRANSACTIONAL_ID": {"WRITE", "DESCRIBE"}, "CLUSTER": {"IDEMPOTENT_WRITE"},
		}[resourceType]...)
	}
	if s.Consumer {
		list = append(list, map[string][]string{"TOPIC": {"READ", "DESCRIBE"}, "GROUP": {"READ"}}[resourceType]...)
	}
	if len(list) == 0 {
		return nil, Usagef("%s ACLs do not apply to a resource of type %s", map[bool]string{true: "producer", false: "consumer"}[s.Producer], resourceType)
	}
	return list, nil
}

// Complete returns the ACLs that AddACLs adds, unless they exist. All their fields are set.
func (s *ACLSelection) Complete() ([]ACL, error) {
	switch {
	case len(s.Principals) > 0 || len(s.AllowPrincipals)+len(s.DenyPrincipals) == 0:
		return nil, Usagef("specify a principal to allow or deny")
	case len(s.AllowHosts) > 0 && len(s.AllowPrincipals) == 0 || len(s.DenyHosts) > 0 && len(s.DenyPrincipals) == 0:
		return nil, Usagef("a host needs a principal")
	}
	if err := s.checkHosts(); err != nil {
		return nil, err
	}
	list, err := s.combinations()
	if err != nil {
		return nil, err
	}
	for i := range list {
		a := &list[i]
		switch {
		case a.ResourceType == "":
			return nil, Usagef("specify a resource: a topic, a group, a transactional id, a delegation token, a user or the cluster")
		case a.PatternType != "LITERAL" && a.PatternType != "PREFIXED":
			return nil, Usagef("pattern type %s is valid only for listing and removing ACLs", strings.ToLower(a.PatternType))
		case a.Operation == "":
			a.Operation = "ALL"
		case a.Operation != "ALL" && !slices.Contains(aclOperations[a.ResourceType], a.Operation):
			return nil, Usagef("%s is not a valid operation on a resource of type %s (allowed: ALL, %s)", a.Operation, a.ResourceType, strings.Join(aclOperations[a.ResourceType], ", "))
		}
		if a.Host == "" {
			a.Host = "*"
		}
	}
	return list, nil
}
