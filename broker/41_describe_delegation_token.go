package broker

// DescribeDelegationToken (key 41): lists tokens, including their HMACs (KIP-48)
//
// Versions: 0-3.
//
// Behaviour:
//   - Owners and renewers see their tokens. Other clients need DESCRIBE on the token, or DESCRIBE_TOKENS on its owner
//     (KIP-373). Otherwise the token is omitted.
//   - An owner list restricts the response to the tokens that those principals own or can renew. An empty list selects
//     none, and a null list all.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func handleDescribeDelegationToken(s *Server, r *request) {
	resp := kmsg.NewPtrDescribeDelegationTokenResponse()
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	switch {
	case !r.mayRequestTokens():
		resp.ErrorCode = kafkaproto.ErrDelegationTokenRequestNotAllowed.Num
	case !servesTokens(s):
		resp.ErrorCode = kafkaproto.ErrDelegationTokenAuthDisabled.Num
	default:
		owners := r.req.(*kmsg.DescribeDelegationTokenRequest).Owners
		for t := range s.quorum.Image().Tokens() {
			if r.seesToken(t, owners) {
				resp.TokenDetails = append(resp.TokenDetails, tokenDetail(t, s.tokenKey()))
			}
		}
	}
	r.reply(resp)
}

func (r *request) seesToken(t *controller.DelegationToken, owners []kmsg.DescribeDelegationTokenRequestOwner) bool {
	if owners != nil && !slices.ContainsFunc(owners, func(o kmsg.DescribeDelegationTokenRequestOwner) bool {
		return t.OwnedBy(security.Principal{Type: o.PrincipalType, Name: o.PrincipalName})
	}) {
		return false
	}
	return t.OwnedBy(*r.principal) || r.may(describeToken, t.ID) || r.may(describeTokensOf, t.Owner.String())
}

func tokenDetail(t *controller.DelegationToken, key config.Secret) kmsg.DescribeDelegationTokenResponseTokenDetail {
	out := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
	out.PrincipalType, out.PrincipalName = t.Owner.Type, t.Owner.Name
	out.TokenRequesterPrincipalType, out.TokenRequesterPrincipalName = t.Requester.Type, t.Requester.Name
	out.IssueTimestamp, out.ExpiryTimestamp, out.MaxTimestamp = t.Issued, t.Expiry, t.Max
	out.TokenID, out.HMAC = t.ID, security.TokenHMAC(key, t.ID)
	for _, p := range t.Renewers {
		renewer := kmsg.NewDescribeDelegationTokenResponseTokenDetailRenewer()
		renewer.PrincipalType, renewer.PrincipalName = p.Type, p.Name
		out.Renewers = append(out.Renewers, renewer)
	}
	return out
}
