package kafkatools

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

var scramMechanisms = map[string]struct {
	code int8
	hash func() hash.Hash
}{"SCRAM-SHA-256": {1, sha256.New}, "SCRAM-SHA-512": {2, sha512.New}}

var credential = regexp.MustCompile(`^(?:iterations=(-?[0-9]*),)?password=(.*)$`)

// setPasswords changes the credentials of a user. It does not describe them first, which controllers can't.
//
// A cluster rejects a request with two changes of one user. So, unlike in Kafka, passwords for both mechanisms are set one after the
// other. Deletions are sent as Kafka's tool sends them, and happen completely or not at all.
func setPasswords(a *admin, user string, set map[string]string, remove []string) error {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, mechanism := range remove {
		req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: user, Mechanism: scramMechanisms[mechanism].code})
	}
	mechanisms := sortedKeys(set)
	for _, mechanism := range mechanisms {
		upsertion, err := parseCredential(user, mechanism, set[mechanism])
		if err != nil {
			return err
		}
		req.Upsertions = append(req.Upsertions, upsertion)
	}
	if len(remove) > 0 {
		return alterCredentials(a, req)
	}
	for i := range req.Upsertions {
		if err := alterCredentials(a, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: req.Upsertions[i : i+1]}); err != nil {
			if i > 0 {
				fmt.Fprintf(a.Out, "Only the credential for %s was updated.\n", mechanisms[0])
			}
			return err
		}
	}
	return nil
}

func parseCredential(user, mechanism, text string) (u kmsg.AlterUserSCRAMCredentialsRequestUpsertion, err error) {
	match := credential.FindStringSubmatch(text)
	if match == nil || match[2] == "" {
		return u, illegalArgument("Invalid credential property %s=[hidden]", strings.ReplaceAll(mechanism, "-", "_"))
	}
	iterations := int64(security.MinScramIterations)
	if strings.HasPrefix(text, "iterations=") && match[1] != "-1" {
		if iterations, err = strconv.ParseInt(match[1], 10, 32); err != nil {
			return u, illegalArgument("For input string: %q", match[1])
		}
	}
	if iterations < security.MinScramIterations {
		return u, illegalArgument("Iterations %d is less than the minimum %d required for %s", iterations, security.MinScramIterations, mechanism)
	}
	if iterations > security.MaxScramIterations {
		return u, illegalArgument("Iterations %d is more than the maximum %d for %s", iterations, security.MaxScramIterations, mechanism)
	}
	m := scramMechanisms[mechanism]
	u = kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: user, Mechanism: m.code, Iterations: int32(iterations), Salt: []byte(rand.Text())}
	u.SaltedPassword, err = pbkdf2.Key(m.hash, match[2], u.Salt, int(iterations), m.hash().Size())
	return u, err
}

func alterCredentials(a *admin, req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := req.RequestWith(a.ctx, a)
	if err != nil {
		return err
	}
	if len(resp.Results) == 0 {
		return kafkaException("The response has no result for the user")
	}
	return responseError(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}
