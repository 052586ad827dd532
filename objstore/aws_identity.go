package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/streambus/streambus/internal/env"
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
	chain := awsChain{client: &http.Client{Transport: newTransport()}, region: id.Region}
	cache := newCredentialCache(clock, func(ctx context.Context) (credentials.Value, time.Time, error) {
		v, err := id.load(ctx, chain)
		return v, v.Expiration, err
	})
	return func(ctx context.Context) (string, string, string, error) {
		if err := cache.await(ctx); err != nil {
			return "", "", "", err
		}
		v := cache.current()
		return v.AccessKeyID, v.SecretAccessKey, v.SessionToken, nil
	}
}

func (id AWSIdentity) load(ctx context.Context, chain awsChain) (v credentials.Value, err error) {
	switch {
	case id.Region != "" && !awsRegionName.MatchString(id.Region): // it becomes part of a host name
		err = fmt.Errorf("%q is not an AWS region, such as eu-west-1", id.Region)
	case id.RoleARN == "" && id.SessionName+id.ExternalID != "":
		err = errors.New("an AWS session name or external id needs a role ARN")
	case id.RoleARN != "" && id.Profile != "": // aws-msk-iam-auth would ignore the role while the profile works
		err = errors.New("give an AWS profile or a role ARN, not both: a profile can name a role in role_arn")
	case id.Profile != "":
		v, err = chain.fromProfile(ctx, id.Profile, nil)
		if err == errEmptyProfile {
			err = fmt.Errorf("profile %q has no credentials", id.Profile)
		}
	default:
		v, _, err = chain.load(ctx)
	}
	if err != nil || id.RoleARN == "" {
		return v, err
	}
	return chain.retrieve(ctx, "assuming role "+id.RoleARN, chain.assumeRole(v, id, 3600))
}

// assumeRole returns the STS request for the role of id, signed with base.
func (a awsChain) assumeRole(base credentials.Value, id AWSIdentity, seconds int) credentials.Provider {
	return &credentials.STSAssumeRole{STSEndpoint: a.stsEndpoint(), Options: credentials.STSAssumeRoleOptions{
		AccessKey:       base.AccessKeyID,
		SecretKey:       base.SecretAccessKey,
		SessionToken:    base.SessionToken,
		Location:        cmp.Or(a.region, globalRegion),
		DurationSeconds: seconds,
		RoleARN:         id.RoleARN,
		RoleSessionName: cmp.Or(id.SessionName, "streambus"),
		ExternalID:      id.ExternalID,
	}}
}

// AWSCredentials returns the Credentials of s3:// stores. region selects the STS endpoint.
func AWSCredentials(clock env.Clock, region string) func(context.Context) (accessKeyID, secret, sessionToken string, err error) {
	return AWSIdentity{Region: region}.Credentials(clock)
}
