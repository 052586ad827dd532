package wire

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/security/mskiam"
)

// LinkAWS names a role that the nodes assume for AWS_MSK_IAM. A link carries no AWS keys: each node uses its own.
type LinkAWS struct {
	RoleARN     string `json:"role_arn,omitempty"`
	SessionName string `json:"session_name,omitempty"`
	ExternalID  string `json:"external_id,omitempty"`
	STSRegion   string `json:"sts_region,omitempty"`
}

// iamLogin returns a mechanism that signs with the node's AWS identity. The right to create a link does not include the use of that
// identity, so the node signs only for the hosts that its operator has listed, also if the source advertises others.
func (a *LinkAccess) iamLogin() (sasl.Mechanism, error) {
	if a.Insecure {
		return nil, errors.New("a link with " + mskiam.Mechanism + " must verify the source's certificate: remove --tls-insecure from its profile")
	}
	identity := objstore.AWSIdentity{RoleARN: a.AWS.RoleARN, SessionName: a.AWS.SessionName, ExternalID: a.AWS.ExternalID, Region: a.AWS.STSRegion}
	return mskiam.New(mskiam.Options{
		Credentials: identity.Credentials(env.System().Clock),
		TLS:         a.TLS,
		CheckHost:   a.checkIAMHost,
	})
}

func (a *LinkAccess) checkIAMHost(host string) error {
	for _, pattern := range a.IAMHosts {
		matches, err := path.Match(strings.ToLower(pattern), strings.ToLower(host))
		if err != nil {
			return fmt.Errorf("link.iam.hosts: %q: %w", pattern, err)
		}
		if matches {
			return nil
		}
	}
	return fmt.Errorf("links may not use this node's AWS identity at %s: add that host to link.iam.hosts on all nodes, and restart them", host)
}
