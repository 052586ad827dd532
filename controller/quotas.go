package controller

import (
	"fmt"
	"math"
	"math/bits"
	"net/netip"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// AlterQuotas is Kafka's AlterClientQuotas request. The result is []AlterQuotasResult, with one element for each
// distinct entity, in request order. The whole command fails with POLICY_VIOLATION if it would make more than 10,000
// changes.
type AlterQuotas struct {
	Entities     []AlterQuota
	ValidateOnly bool
}

// AlterQuota changes the quotas of an entity.
type AlterQuota struct {
	Entity  security.QuotaEntity
	Changes []QuotaValue
}

// QuotaValue sets the named quota, or removes it if Remove is set.
type QuotaValue struct {
	Name   string
	Value  float64 // not NaN
	Remove bool
}

// AlterQuotasResult is the result for one entity.
type AlterQuotasResult struct {
	Entity security.QuotaEntity
	Err    error
}

// QuotaChanged sets a quota of an entity; a value of 0 removes it.
type QuotaChanged struct {
	Entity security.QuotaEntity
	Name   string
	Value  float64
}

func (AlterQuotas) command() {}

func (*QuotaChanged) kind() eventKind { return kindQuotaChanged }

func (e *QuotaChanged) code(c *coder) {
	codeQuotaEntity(c, &e.Entity)
	c.str(&e.Name)
	c.float64(&e.Value)
}

func codeQuotaEntity(c *coder, e *security.QuotaEntity) {
	for _, n := range []*security.QuotaName{&e.User, &e.ClientID, &e.IP} {
		c.bool(&n.Given)
		c.str(&n.Name)
	}
}

// float64 encodes or decodes an IEEE 754 number. The bytes are reversed, because those of round numbers end in zeros,
// which a uvarint then omits.
func (c *coder) float64(v *float64) {
	u := bits.ReverseBytes64(math.Float64bits(*v))
	c.uvarint(&u)
	if c.reading {
		*v = math.Float64frombits(bits.ReverseBytes64(u))
	}
	if math.IsNaN(*v) {
		c.fail("number")
	}
}

// Quotas returns the quotas of the cluster. They are immutable.
func (img *Image) Quotas() *security.Quotas { return img.quotas }

func (d *decision) alterQuotas(c AlterQuotas) ([]AlterQuotasResult, error) {
	var results []AlterQuotasResult
	index := map[security.QuotaEntity]int{}
	for _, a := range c.Entities {
		if i, ok := index[a.Entity]; ok { // the first entry is still applied, as in Kafka
			results[i].Err = kafkaproto.ErrInvalidRequest.With("Ignoring duplicate entity %v", a.Entity)
			continue
		}
		index[a.Entity] = len(results)
		results = append(results, AlterQuotasResult{a.Entity, d.alterQuota(a)})
	}
	if len(d.events) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	if c.ValidateOnly {
		d.events = nil
	}
	return results, nil
}

// alterQuota makes all changes to an entity, or none if one of them is invalid. Setting a quota to its current value
// emits no event.
func (d *decision) alterQuota(a AlterQuota) error {
	if err := a.Entity.Validate(); err != nil {
		return err
	}
	if ip := a.Entity.IP; ip.Name != "" {
		if _, err := netip.ParseAddr(ip.Name); err != nil {
			return kafkaproto.ErrInvalidRequest.With("%s is not a valid IP or resolvable host.", ip.Name)
		}
	}
	var events []Event
	named := map[string]bool{}
	for _, v := range a.Changes {
		if named[v.Name] {
			return kafkaproto.ErrInvalidRequest.With("Duplicate quota key %s not updating quota for this entity %v", v.Name, a.Entity)
		}
		named[v.Name] = true
		if v.Remove {
			v.Value = 0
			if kind, ok := security.QuotaKindNamed(v.Name); !ok || d.img.quotas.Limit(kind, a.Entity) == 0 {
				continue
			}
		} else if kind, err := security.ValidateQuota(a.Entity, v.Name, v.Value); err != nil {
			return err
		} else if d.img.quotas.Limit(kind, a.Entity) == v.Value {
			continue
		}
		events = append(events, &QuotaChanged{a.Entity, v.Name, v.Value})
	}
	for _, e := range events {
		d.emit(e)
	}
	return nil
}

// changeQuota queues a change. finish applies all of them together, because each update copies the quotas.
func (b *builder) changeQuota(e *QuotaChanged) error {
	kind, ok := security.QuotaKindNamed(e.Name)
	if !ok {
		return fmt.Errorf("%w: unknown quota type %s", ErrMisfit, e.Name)
	}
	b.changedQuotas = append(b.changedQuotas, security.QuotaChange{Entity: e.Entity, Kind: kind, Limit: e.Value})
	return nil
}
