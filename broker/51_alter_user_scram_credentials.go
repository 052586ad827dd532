package broker

// AlterUserScramCredentials (key 51): sets and deletes SCRAM credentials (KIP-554)
//
// Versions: 0.
//
// Behaviour:
//   - A request may name each user once, with one mechanism.
//   - The client sends the salted password, the salt and an iteration count of 4,096 to 16,384. Only the verifier is
//     forwarded to the controller and stored.
//   - With an authorizer, only superusers and holders of the cluster secret may change a superuser's credentials. This
//     differs from Kafka, where any principal with ALTER on the cluster can do so, and thereby become a superuser.

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

func handleAlterUserSCRAMCredentials(s *Server, r *request) {
	results := map[string]error{} // by user
	command := readAlterScram(r.req.(*kmsg.AlterUserSCRAMCredentialsRequest), func(user controller.ScramUser, next *security.ScramCredential) bool {
		if results[user.Name] == nil {
			results[user.Name] = r.mayAlterCredentialsOf(user.Name)
		}
		if results[user.Name] == nil {
			results[user.Name] = s.nodeCredential.checkChange(user, next)
		}
		return results[user.Name] == nil
	})
	// A user's changes are rejected together.
	command.Remove = slices.DeleteFunc(command.Remove, func(u controller.ScramUser) bool { return results[u.Name] != nil })
	command.Set = slices.DeleteFunc(command.Set, func(set controller.ScramSet) bool { return results[set.User.Name] != nil })
	if len(command.Remove)+len(command.Set) > 0 {
		decided, err := submitFor[[]controller.AlterScramResult](s, r.requester(), command, 0)
		for user, rejected := range results {
			if rejected == nil {
				results[user] = err
			}
		}
		for _, a := range decided {
			results[a.Name] = a.Err
		}
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, user := range slices.Sorted(maps.Keys(results)) {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User, result.ErrorCode, result.ErrorMessage = user, kafkaproto.Code(results[user]), kafkaproto.Message(results[user])
		resp.Results = append(resp.Results, result)
	}
	r.reply(resp)
}

// readAlterScram builds the controller command from the changes that allowed accepts.
func readAlterScram(req *kmsg.AlterUserSCRAMCredentialsRequest, allowed func(user controller.ScramUser, next *security.ScramCredential) bool) (c controller.AlterScramCredentials) {
	for _, d := range req.Deletions {
		if user := (controller.ScramUser{Name: d.Name, Mechanism: security.ScramMechanism(d.Mechanism)}); allowed(user, nil) {
			c.Remove = append(c.Remove, user)
		}
	}
	for _, u := range req.Upsertions {
		user := controller.ScramUser{Name: u.Name, Mechanism: security.ScramMechanism(u.Mechanism)}
		credential := security.ScramCredentialOf(user.Mechanism, u.SaltedPassword, slices.Clone(u.Salt), u.Iterations)
		if allowed(user, &credential) {
			c.Set = append(c.Set, controller.ScramSet{User: user, Credential: credential})
		}
	}
	return c
}

// mayAlterCredentialsOf returns an error if the client may not change a user's credentials.
func (r *request) mayAlterCredentialsOf(user string) error {
	if err := r.authorize(alterCluster, clusterResource); err != nil {
		return err
	}
	a := r.conn.s.authorizer
	if a == nil || !a.superUser(security.User(user)) || r.subject.SuperUser() || r.principal.Type == nodes.PrincipalType {
		return nil
	}
	return kafkaproto.ErrClusterAuthorizationFailed.With("Only superusers may change the credentials of a superuser.")
}
