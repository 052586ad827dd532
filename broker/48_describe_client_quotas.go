package broker

// DescribeClientQuotas (key 48): lists the quotas that match a filter (KIP-546)
//
// Versions: 0-1.
//
// Behaviour:
//   - Each filter component has an entity type, and matches an exact name, the default entity, or any entity of that
//     type.
//   - A strict filter omits entities that have additional components.

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Match types of a filter component.
const (
	matchExact     = 0
	matchDefault   = 1
	matchSpecified = 2
)

func handleDescribeClientQuotas(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeClientQuotasRequest)
	if err := checkQuotaFilter(req.Components); err != nil {
		r.fail(err)
		return
	}
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	resp.ErrorMessage, resp.Entries = messageOrEmpty(nil), []kmsg.DescribeClientQuotasResponseEntry{}
	for entity, limits := range s.quorum.Image().Quotas().All() {
		if !selectsEntity(req, entity) {
			continue
		}
		entry := kmsg.NewDescribeClientQuotasResponseEntry()
		for _, p := range partsOf(entity) {
			part := kmsg.NewDescribeClientQuotasResponseEntryEntity()
			part.Type, part.Name = p.kind, p.wireName()
			entry.Entity = append(entry.Entity, part)
		}
		for _, kind := range slices.Sorted(maps.Keys(limits)) {
			value := kmsg.NewDescribeClientQuotasResponseEntryValue()
			value.Key, value.Value = kind.String(), limits[kind]
			entry.Values = append(entry.Values, value)
		}
		resp.Entries = append(resp.Entries, entry)
	}
	r.reply(resp)
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	invalid := kafkaproto.ErrInvalidRequest.With
	seen := map[string]bool{}
	for _, c := range components {
		switch {
		case c.EntityType == "":
			return invalid("Invalid empty entity type.")
		case seen[c.EntityType]:
			return invalid("Entity type %s cannot appear more than once in the filter.", c.EntityType)
		case partOf(&security.QuotaEntity{}, c.EntityType) == nil:
			return kafkaproto.ErrUnsupportedVersion.With("Unsupported entity type %s", c.EntityType)
		case c.MatchType == matchExact && c.Match == nil:
			return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.")
		case c.MatchType == matchDefault && c.Match != nil:
			return invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
		case c.MatchType == matchSpecified && c.Match != nil:
			return invalid("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
		case c.MatchType < matchExact || c.MatchType > matchSpecified:
			return invalid("Unknown match type %d", c.MatchType)
		}
		seen[c.EntityType] = true
	}
	if seen[quotaOfIP] && len(seen) > 1 {
		return invalid("Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.")
	}
	return nil
}

func selectsEntity(req *kmsg.DescribeClientQuotasRequest, entity security.QuotaEntity) bool {
	if req.Strict && len(partsOf(entity)) != len(req.Components) {
		return false
	}
	for _, c := range req.Components {
		part := partOf(&entity, c.EntityType)
		switch {
		case !part.Given:
			return false
		case c.MatchType == matchExact && (part.Name == "" || part.Name != *c.Match):
			return false
		case c.MatchType == matchDefault && part.Name != "":
			return false
		}
	}
	return true
}
