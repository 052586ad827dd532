package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/streambus/streambus/internal/system/env"
)

// AWSIdentity selects the credentials for requests to other AWS services. The zero value selects those of s3:// stores.
type AWSIdentity struct {
	Profile     string // a shared profile, instead of the first source that is configured
	RoleARN     string // a role to assume with the default credentials; not with Profile
	SessionName string // of the role; empty: streambus
	ExternalID  string // of the role
	Region      string // of the STS endpoint; empty: AWS_REGION, AWS_DEFAULT_REGION, or else the global endpoint
}

// Credentials returns a function that supplies current credentials, and renews them before they expire. It loads nothing before its first
// call. A profile or role that fails is an error, without a fallback to another identity.
func (id AWSIdentity) Credentials(clock env.Clock) func(context.Context) (accessKeyID, secret, sessionToken string, err error) {
	id.Region = cmp.Or(id.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	loader := newAWSLoader(id)
	cache := newCredentialCache(clock, func(ctx context.Context) (aws.Credentials, time.Time, error) {
		if err := id.check(); err != nil {
			return aws.Credentials{}, time.Time{}, err
		}
		return loader.load(ctx)
	})
	return func(ctx context.Context) (string, string, string, error) {
		if err := cache.await(ctx); err != nil {
			return "", "", "", err
		}
		v := cache.current()
		return v.AccessKeyID, v.SecretAccessKey, v.SessionToken, nil
	}
}

func (id AWSIdentity) check() error {
	switch {
	case id.Region != "" && !awsRegionName.MatchString(id.Region): // it becomes part of a host name
		return fmt.Errorf("%q is not an AWS region, such as eu-west-1", id.Region)
	case id.RoleARN == "" && id.SessionName+id.ExternalID != "":
		return errors.New("an AWS session name or external id needs a role ARN")
	case id.RoleARN != "" && id.Profile != "": // aws-msk-iam-auth would ignore the role while the profile works
		return errors.New("give an AWS profile or a role ARN, not both: a profile can name a role in role_arn")
	}
	return nil
}

// AWSCredentials returns the Credentials of s3:// stores. region selects the STS endpoint.
func AWSCredentials(clock env.Clock, region string) func(context.Context) (accessKeyID, secret, sessionToken string, err error) {
	return AWSIdentity{Region: region}.Credentials(clock)
}
