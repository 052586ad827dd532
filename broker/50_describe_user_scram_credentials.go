package broker

// DescribeUserScramCredentials (key 50): lists the SCRAM mechanisms for which users have credentials (KIP-554)
//
// Versions: 0.
//
// Behaviour:
//   - An empty or null list selects all users.
//   - The response has the iteration counts, but no salts or keys.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeUserSCRAMCredentials(s *Server, r *request) {
	infos := map[string][]kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{}
	var all, names []string
	for user, credential := range s.quorum.Image().ScramCredentials() {
		if infos[user.Name] == nil {
			all = append(all, user.Name)
		}
		info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
		info.Mechanism, info.Iterations = int8(user.Mechanism), credential.Iterations
		infos[user.Name] = append(infos[user.Name], info)
	}
	for _, u := range r.req.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users {
		names = append(names, u.Name)
	}
	if len(names) == 0 {
		names = all
	}
	slices.Sort(names)
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.ErrorMessage, resp.Results = messageOrEmpty(nil), []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	for i, name := range names {
		if i > 0 && names[i-1] == name {
			continue
		}
		var err error
		result := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		result.User = name
		switch {
		case i+1 < len(names) && names[i+1] == name:
			err = kafkaproto.ErrDuplicateResource.With("Cannot describe SCRAM credentials for the same user twice in a single request: %s", name)
		case infos[name] == nil:
			err = kafkaproto.ErrResourceNotFound.With("Attempt to describe a user credential that does not exist: %s", name)
		default:
			result.CredentialInfos = infos[name]
		}
		result.ErrorCode, result.ErrorMessage = kafkaproto.Code(err), messageOrEmpty(err)
		resp.Results = append(resp.Results, result)
	}
	r.reply(resp)
}
