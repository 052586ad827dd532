package resources

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type quotaSpec struct {
	ProducerByteRate       *float64 `json:"producerByteRate"`
	ConsumerByteRate       *float64 `json:"consumerByteRate"`
	RequestPercentage      *float64 `json:"requestPercentage"`
	ControllerMutationRate *float64 `json:"controllerMutationRate"`
}

// limits returns the quotas by their names in the protocol.
func (q quotaSpec) limits() (map[string]float64, error) {
	limits := map[string]float64{}
	for name, limit := range map[string]*float64{
		"producer_byte_rate": q.ProducerByteRate, "consumer_byte_rate": q.ConsumerByteRate,
		"request_percentage": q.RequestPercentage, "controller_mutation_rate": q.ControllerMutationRate,
	} {
		if limit == nil {
			continue
		}
		if *limit <= 0 {
			return nil, notReady(reasonInvalidSpec, "Each of spec.quotas must be greater than 0. Omit a quota to remove it.")
		}
		limits[name] = *limit
	}
	return limits, nil
}

// setQuotas makes the quotas of a user equal to wanted. Those for the user together with a client ID are not affected.
func setQuotas(ctx context.Context, s *session, user string, wanted map[string]float64) error {
	describe := kmsg.NewPtrDescribeClientQuotasRequest()
	describe.Strict = true
	describe.Components = []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeExact, Match: &user}}
	described, err := describe.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	if err := kafkaError("describe the quotas", described.ErrorCode, described.ErrorMessage); err != nil {
		return err
	}
	var changes []kmsg.AlterClientQuotasRequestEntryOp
	current := map[string]float64{}
	for _, entry := range described.Entries {
		for _, v := range entry.Values {
			current[v.Key] = v.Value
			if _, ok := wanted[v.Key]; !ok {
				changes = append(changes, kmsg.AlterClientQuotasRequestEntryOp{Key: v.Key, Remove: true})
			}
		}
	}
	for name, limit := range wanted {
		if current[name] != limit {
			changes = append(changes, kmsg.AlterClientQuotasRequestEntryOp{Key: name, Value: limit})
		}
	}
	if len(changes) == 0 {
		return nil
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}}, Ops: changes}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	return kafkaError("change the quotas", resp.Entries[0].ErrorCode, resp.Entries[0].ErrorMessage)
}
