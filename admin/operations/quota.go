package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// QuotaNames are the quotas that Kafka has. Only the first one is for addresses.
var QuotaNames = []string{"connection_creation_rate", "consumer_byte_rate", "controller_mutation_rate", "producer_byte_rate", "request_percentage"}

// QuotaEntity is the subject of a quota: a user, a client id, both, or an address. The default of a type applies to all entities without a
// quota of their own.
type QuotaEntity struct {
	User, ClientID, IP                      string
	DefaultUser, DefaultClientID, DefaultIP bool
}

// parts returns the entity as Kafka has it: names by kind, nil for the default.
func (e *QuotaEntity) parts() (QuotaParts, error) {
	p := QuotaParts{}
	for _, part := range []struct {
		kind, name string
		all        bool
	}{{"user", e.User, e.DefaultUser}, {"client-id", e.ClientID, e.DefaultClientID}, {"ip", e.IP, e.DefaultIP}} {
		switch {
		case part.all && part.name != "":
			return nil, Usagef("specify either one %s or the default, not both", part.kind)
		case part.all:
			p[part.kind] = nil
		case part.name != "":
			p[part.kind] = &part.name
		}
	}
	if _, ip := p["ip"]; ip && len(p) > 1 {
		return nil, Usagef("an IP quota cannot be combined with a user or client id")
	}
	return p, nil
}

// QuotaParts are the parts of an entity: the name for each of user, client-id and ip that it has, null for the default.
type QuotaParts map[string]*string

func (p QuotaParts) Cell(kind string) string {
	name, ok := p[kind]
	switch {
	case !ok:
		return "-"
	case name == nil:
		return "(default)"
	}
	return *name
}

func (p QuotaParts) String() string {
	var e kadm.ClientQuotaEntity
	for _, kind := range slices.Sorted(maps.Keys(p)) {
		e = append(e, kadm.ClientQuotaEntityComponent{Type: kind, Name: p[kind]})
	}
	return e.String()
}

// Quotas are those of one entity, by name.
type Quotas struct {
	Entity QuotaParts         `json:"entity"`
	Quotas map[string]float64 `json:"quotas"`
}

// QuotaList is sorted by user, client id and address.
type QuotaList []Quotas

// ListQuotas returns all quotas, or those of the entities that include the given parts (DescribeClientQuotas, key 48): a user also matches
// that user's per-client quotas.
func ListQuotas(ctx context.Context, t Target, e QuotaEntity) (QuotaList, error) {
	parts, err := e.parts()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return describeQuotas(ctx, t.requestor(client), parts, false)
}

// describeQuotas returns the quotas of entities that have the parts, or, if strict, only these parts.
func describeQuotas(ctx context.Context, client requestor, parts QuotaParts, strict bool) (QuotaList, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = strict
	for kind, name := range parts {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: name, MatchType: kmsg.QuotasMatchTypeExact}
		if name == nil {
			c.MatchType = kmsg.QuotasMatchTypeDefault
		}
		req.Components = append(req.Components, c)
	}
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list quotas: %w", err)
	}
	list := QuotaList{}
	for _, f := range resp.Entries {
		q := Quotas{Entity: QuotaParts{}, Quotas: map[string]float64{}}
		for _, c := range f.Entity {
			q.Entity[c.Type] = c.Name
		}
		for _, v := range f.Values {
			q.Quotas[v.Key] = v.Value
		}
		list = append(list, q)
	}
	slices.SortFunc(list, func(a, b Quotas) int {
		return cmp.Or(cmp.Compare(a.Entity.Cell("user"), b.Entity.Cell("user")), cmp.Compare(a.Entity.Cell("client-id"), b.Entity.Cell("client-id")),
			cmp.Compare(a.Entity.Cell("ip"), b.Entity.Cell("ip")))
	})
	return list, nil
}

// AlterQuotasOptions specifies the entity and the quotas to change.
type AlterQuotasOptions struct {
	Entity QuotaEntity
	Set    []string // name=value
	Remove []string // names
	All    bool     // remove all that the entity has
	DryRun bool     // the broker checks everything and changes nothing
	Force  bool     // also set the first quota of an entity that has NameProblems
}

// QuotaChange is a change of one quota. An unset value is null.
type QuotaChange struct {
	Name   string   `json:"name"`
	Value  *float64 `json:"value"`
	Before *float64 `json:"before"`
}

// AlteredQuotas lists the changes that were applied, or validated in a dry run.
type AlteredQuotas struct {
	Entity  QuotaParts    `json:"entity"`
	DryRun  bool          `json:"dryRun,omitempty"`
	Changes []QuotaChange `json:"changes"`
}

// AlterQuotas sets and removes quotas of one entity (AlterClientQuotas, key 49). Either all changes are made or none.
func AlterQuotas(ctx context.Context, t Target, o AlterQuotasOptions) (*AlteredQuotas, error) {
	parts, err := o.Entity.parts()
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, Usagef("specify the quota entity: a user, a client id, both, or an IP address")
	}
	changes, err := o.changes()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	existing, err := describeQuotas(ctx, t.requestor(client), parts, true)
	if err != nil {
		return nil, err
	}
	a := &AlteredQuotas{Entity: parts, DryRun: o.DryRun, Changes: changes}
	if err := a.compare(existing, o.All); err != nil {
		return nil, err
	}
	if err := o.Entity.Problems().Err(); err != nil && len(existing) == 0 && !o.Force {
		return nil, err
	}
	if err := alterQuotas(ctx, t.requestor(client), a); err != nil {
		return nil, err
	}
	return a, nil
}

func (o *AlterQuotasOptions) changes() ([]QuotaChange, error) {
	set, err := ParsePairs("quota", o.Set)
	if err != nil {
		return nil, err
	}
	changes := []QuotaChange{}
	for _, pair := range set {
		v, err := strconv.ParseFloat(pair[1], 64)
		if err != nil {
			return nil, Usagef("quota %s: %q is not a number", pair[0], pair[1])
		}
		changes = append(changes, QuotaChange{Name: pair[0], Value: &v})
	}
	for _, name := range o.Remove {
		changes = append(changes, QuotaChange{Name: name})
	}
	for i, c := range changes {
		if !slices.Contains(QuotaNames, c.Name) {
			return nil, UnknownName("quota", c.Name, QuotaNames)
		}
		if slices.ContainsFunc(changes[:i], func(b QuotaChange) bool { return b.Name == c.Name }) {
			return nil, Usagef("quota %s is given twice", c.Name)
		}
	}
	if len(changes) == 0 && !o.All {
		return nil, Usagef("nothing to change")
	}
	return changes, nil
}

// compare records the values that the changes replace. With all, it adds the removal of each.
func (a *AlteredQuotas) compare(existing QuotaList, all bool) error {
	now := map[string]float64{}
	if len(existing) > 0 {
		now = existing[0].Quotas
	}
	if all {
		for _, name := range slices.Sorted(maps.Keys(now)) {
			a.Changes = append(a.Changes, QuotaChange{Name: name})
		}
		if len(now) == 0 {
			return fmt.Errorf("there is no quota for %v", a.Entity)
		}
	}
	for i := range a.Changes {
		c := &a.Changes[i]
		if before, ok := now[c.Name]; ok {
			c.Before = &before
		} else if c.Value == nil {
			return fmt.Errorf("there is no quota %s for %v (set: %s)", c.Name, a.Entity, cmp.Or(strings.Join(slices.Sorted(maps.Keys(now)), ", "), "-"))
		}
	}
	return nil
}

func alterQuotas(ctx context.Context, client requestor, a *AlteredQuotas) error {
	var entry kmsg.AlterClientQuotasRequestEntry
	for _, kind := range slices.Sorted(maps.Keys(a.Entity)) {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: a.Entity[kind]})
	}
	for _, c := range a.Changes {
		op := kmsg.AlterClientQuotasRequestEntryOp{Key: c.Name, Remove: c.Value == nil}
		if c.Value != nil {
			op.Value = *c.Value
		}
		entry.Ops = append(entry.Ops, op)
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries, req.ValidateOnly = append(req.Entries, entry), a.DryRun
	resp, err := req.RequestWith(ctx, client)
	if err == nil && len(resp.Entries) == 0 {
		err = errors.New("empty response from the broker")
	}
	if err == nil {
		err = kafkaError(resp.Entries[0].ErrorCode, resp.Entries[0].ErrorMessage)
	}
	if err != nil {
		return fmt.Errorf("alter quotas of %v: %w", a.Entity, err)
	}
	return nil
}
