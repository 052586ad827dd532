package kafkatools

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

const addressQuota = "connection_creation_rate"

// alterUsers changes quotas, or SCRAM passwords of a user.
func alterUsers(a *admin, e entities, set map[string]string, remove []string) error {
	added := slices.Sorted(maps.Keys(set))
	isSCRAM := func(key string) bool { return slices.Contains(operations.SCRAMMechanisms, key) }
	isQuota := func(key string) bool { return slices.Contains(operations.QuotaNames, key) && key != addressQuota }
	if e.has("ips") {
		if other := without(append(added, remove...), func(key string) bool { return key == addressQuota }); len(other) > 0 {
			return illegalArgument("Only connection quota configs can be added for 'ips' using --bootstrap-server. Unexpected config names: %s", strings.Join(other, ","))
		}
		return setQuotas(a, e, set, remove)
	}
	what, allowed, whose := "quota and SCRAM credential", func(key string) bool { return isSCRAM(key) || isQuota(key) }, "users"
	if e.has("clients") {
		what, allowed, whose = "quota", isQuota, "clients"
	}
	if other := without(added, allowed); len(other) > 0 {
		return illegalArgument("Only %s configs can be added for '%s' using --bootstrap-server. Unexpected config names: %s", what, whose, strings.Join(other, ","))
	}
	if other := without(remove, allowed); len(other) > 0 {
		return illegalArgument("Only %s configs can be deleted for '%s' using --bootstrap-server. Unexpected config names: %s", what, whose, strings.Join(other, ","))
	}
	changed := append(added, remove...)
	if len(changed) == 0 {
		return illegalArgument("No config to add or delete was specified.")
	}
	if !slices.ContainsFunc(changed, isSCRAM) {
		return setQuotas(a, e, set, remove)
	}
	if e.names[0] == "" {
		return illegalArgument("The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.")
	}
	if slices.ContainsFunc(changed, isQuota) {
		return illegalArgument("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.")
	}
	return setPasswords(a, e.names[0], set, remove)
}

func without(keys []string, allowed func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(keys), allowed)
}

// quotaKinds are the types of entities that have quotas, as Kafka's protocol calls them, with their names in messages.
var quotaKinds = map[string][2]string{"users": {"user", "user-principal"}, "clients": {"client-id", "client-id"}, "ips": {"ip", "ip"}}

// quotasOf returns the quotas of the entities that have exactly these types and match any given names.
func quotasOf(a *admin, e entities) (operations.QuotaList, error) {
	if err := a.brokersOnly("describe quotas"); err != nil {
		return nil, err
	}
	all, err := operations.ListQuotas(a.ctx, a.target, operations.QuotaEntity{})
	return slices.DeleteFunc(all, func(q operations.Quotas) bool {
		if len(q.Entity) != len(e.types) {
			return true
		}
		for i, kind := range e.types {
			name, ok := q.Entity[quotaKinds[kind][0]]
			if !ok || i < len(e.names) && deref(name) != e.names[i] {
				return true
			}
		}
		return false
	}), err
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func setQuotas(a *admin, e entities, set map[string]string, remove []string) error {
	existing, err := quotasOf(a, e)
	if err != nil {
		return err
	}
	missing := without(remove, func(key string) bool {
		if len(existing) == 0 {
			return false
		}
		_, ok := existing[0].Quotas[key]
		return ok
	})
	if len(missing) > 0 {
		return javaError{"org.apache.kafka.common.errors.InvalidConfigurationException", "Invalid config(s): " + strings.Join(missing, ",")}
	}
	if twice := repeated(slices.Concat(sortedKeys(set), remove)); len(twice) > 0 {
		return responseError(kerr.InvalidRequest.Code, new("Duplicate quota key "+twice[0]))
	}
	o := operations.AlterQuotasOptions{Remove: remove, Force: true} // Kafka's tool accepts any name
	for key, value := range set {
		if _, err := strconv.ParseFloat(value, 64); err != nil {
			return illegalArgument("Cannot parse quota configuration value for %s: %s", key, value)
		}
		o.Set = append(o.Set, key+"="+value)
	}
	for i, kind := range e.types {
		name, all := e.names[i], e.names[i] == ""
		switch kind {
		case "users":
			o.Entity.User, o.Entity.DefaultUser = name, all
		case "clients":
			o.Entity.ClientID, o.Entity.DefaultClientID = name, all
		case "ips":
			o.Entity.IP, o.Entity.DefaultIP = name, all
		}
	}
	_, err = operations.AlterQuotas(a.ctx, a.target, o)
	return err
}

// describeUsers prints quotas and, of users alone, their SCRAM credentials.
func describeUsers(a *admin, e entities) error {
	c, t := a.call, a.target
	quotas, err := quotasOf(a, e)
	if err != nil {
		return err
	}
	for _, q := range quotas {
		var who, what []string
		for _, kind := range []string{"users", "clients", "ips"} {
			name, ok := q.Entity[quotaKinds[kind][0]]
			switch {
			case ok && name == nil:
				who = append(who, "the default "+quotaKinds[kind][1])
			case ok:
				who = append(who, fmt.Sprintf("%s '%s'", quotaKinds[kind][1], *name))
			}
		}
		for _, key := range slices.Sorted(maps.Keys(q.Quotas)) {
			what = append(what, key+"="+javaDouble(q.Quotas[key]))
		}
		fmt.Fprintf(c.Out, "Quota configs for %s are %s\n", operations.EscapeControl(strings.Join(who, ", ")), strings.Join(what, ", "))
	}
	if e.has("clients", "ips") || slices.Contains(e.names, "") {
		return nil
	}
	users, err := operations.ListUsers(c.ctx, t, e.names)
	if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
		return err
	}
	for i := 0; i < len(users); {
		user, credentials := users[i].User, []string{}
		for ; i < len(users) && users[i].User == user; i++ {
			credentials = append(credentials, fmt.Sprintf("%s=iterations=%d", users[i].Mechanism, users[i].Iterations))
		}
		fmt.Fprintf(c.Out, "SCRAM credential configs for user-principal '%s' are %s\n", operations.EscapeControl(user), strings.Join(credentials, ", "))
	}
	return nil
}

// javaDouble writes a number as Java does: 5.0, and 1.0E7 from ten millions on.
func javaDouble(v float64) string {
	text := strconv.FormatFloat(v, 'f', -1, 64)
	exponent := ""
	if v >= 1e7 || v != 0 && v < 1e-3 {
		text, exponent, _ = strings.Cut(strconv.FormatFloat(v, 'E', -1, 64), "E")
		n, _ := strconv.Atoi(exponent) // always an integer
		exponent = fmt.Sprintf("E%d", n)
	}
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text + exponent
}
