package broker

// AlterClientQuotas (key 49): sets and removes quotas of users, client ids and IP addresses (KIP-546, KIP-612)
//
// Versions: 0-1.
//
// Behaviour:
//   - Each entity has its own result, and is changed atomically.
//   - A null name selects the default entity.
//
// Limitations: addresses must be IP literals. Kafka also accepts host names, which it resolves once.

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Entity types of quota components.
const (
	quotaOfUser     = "user"
	quotaOfClientID = "client-id"
	quotaOfIP       = "ip"
)

// partOf returns an entity's component of the given type, or nil if the type is unknown.
func partOf(e *security.QuotaEntity, kind string) *security.QuotaName {
	switch kind {
	case quotaOfUser:
		return &e.User
	case quotaOfClientID:
		return &e.ClientID
	case quotaOfIP:
		return &e.IP
	}
	return nil
}

// entityPart is one component of a quota entity.
type entityPart struct {
	kind string
	security.QuotaName
}

// wireName returns the component's name as encoded in requests and responses, where null means the default entity.
func (p entityPart) wireName() *string {
	if p.Name == "" {
		return nil
	}
	return &p.Name
}

func partsOf(e security.QuotaEntity) []entityPart {
	var parts []entityPart
	for _, kind := range []string{quotaOfUser, quotaOfClientID, quotaOfIP} {
		if p := partOf(&e, kind); p.Given {
			parts = append(parts, entityPart{kind, *p})
		}
	}
	return parts
}

func handleAlterClientQuotas(s *Server, r *request) {
	req := r.req.(*kmsg.AlterClientQuotasRequest)
	command := controller.AlterQuotas{ValidateOnly: req.ValidateOnly}
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for _, e := range req.Entries {
		entity, err := readQuotaEntity(e.Entity)
		if err != nil {
			resp.Entries = append(resp.Entries, alterQuotasEntry(e.Entity, err))
			continue
		}
		change := controller.AlterQuota{Entity: entity}
		for _, op := range e.Ops {
			if math.IsNaN(op.Value) { // NaN cannot be sent to the controller, which rejects infinity just the same
				op.Value = math.Inf(1)
			}
			change.Changes = append(change.Changes, controller.QuotaValue{Name: op.Key, Value: op.Value, Remove: op.Remove})
		}
		command.Entities = append(command.Entities, change)
	}
	results, err := submitFor[[]controller.AlterQuotasResult](s, r.requester(), command, 0)
	if err != nil {
		r.fail(err)
		return
	}
	for _, a := range results {
		var parts []kmsg.AlterClientQuotasRequestEntryEntity
		for _, p := range partsOf(a.Entity) {
			parts = append(parts, kmsg.AlterClientQuotasRequestEntryEntity{Type: p.kind, Name: p.wireName()})
		}
		resp.Entries = append(resp.Entries, alterQuotasEntry(parts, a.Err))
	}
	r.reply(resp)
}

func readQuotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) (e security.QuotaEntity, err error) {
	for _, p := range parts {
		part := partOf(&e, p.Type)
		if part == nil {
			return e, kafkaproto.ErrInvalidRequest.With("Unhandled client quota entity type: %s", p.Type)
		}
		if p.Name != nil && *p.Name == "" {
			return e, kafkaproto.ErrInvalidRequest.With("Empty %s not supported", p.Type)
		}
		*part = security.Named(textOf(p.Name))
	}
	return e, nil
}

func alterQuotasEntry(parts []kmsg.AlterClientQuotasRequestEntryEntity, err error) kmsg.AlterClientQuotasResponseEntry {
	entry := kmsg.NewAlterClientQuotasResponseEntry()
	entry.ErrorCode, entry.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
	for _, p := range parts {
		part := kmsg.NewAlterClientQuotasResponseEntryEntity()
		part.Type, part.Name = p.Type, p.Name
		entry.Entity = append(entry.Entity, part)
	}
	return entry
}
