package operations

import (
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/security/mskiam"
)

// AWS has the settings of the mechanism AWS_MSK_IAM. The zero value selects the credentials that s3:// stores would use.
type AWS struct {
	Profile     string `yaml:"profile,omitempty" json:"profile,omitempty"`          // in ~/.aws/config or ~/.aws/credentials
	RoleARN     string `yaml:"role-arn,omitempty" json:"roleArn,omitempty"`         // a role to assume
	SessionName string `yaml:"session-name,omitempty" json:"sessionName,omitempty"` // of the role
	ExternalID  string `yaml:"external-id,omitempty" json:"externalId,omitempty"`   // of the role
	STSRegion   string `yaml:"sts-region,omitempty" json:"stsRegion,omitempty"`     // empty: AWS_REGION, else the global endpoint
}

// Login is SASL.Login with the target's TLS settings, which AWS_MSK_IAM requires.
func (t Target) Login() (sasl.Mechanism, error) {
	return t.SASL.login(t.TLS.InUse() || t.TLSForHost != nil)
}

func (s SASL) iamLogin(encrypted bool) (sasl.Mechanism, error) {
	if s != (SASL{Mechanism: s.Mechanism, AWS: s.AWS}) {
		return nil, Usagef("%s uses AWS credentials: remove the SASL user, password, token and Kerberos settings", mskiam.Mechanism)
	}
	a := s.AWS
	identity := objstore.AWSIdentity{Profile: a.Profile, RoleARN: a.RoleARN, SessionName: a.SessionName, ExternalID: a.ExternalID, Region: a.STSRegion}
	mechanism, err := mskiam.New(mskiam.Options{
		Credentials: identity.Credentials(env.System().Clock),
		TLS:         encrypted,
	})
	if err != nil {
		return nil, &UsageError{err}
	}
	return mechanism, nil
}

func (a AWS) forLink() (wire.LinkAWS, error) {
	if a.Profile != "" {
		return wire.LinkAWS{}, Usagef("a link uses the nodes' AWS credentials, not a profile of this machine: remove --sasl-aws-profile, or use --sasl-aws-role-arn")
	}
	return wire.LinkAWS{RoleARN: a.RoleARN, SessionName: a.SessionName, ExternalID: a.ExternalID, STSRegion: a.STSRegion}, nil
}
