package objstore

// The AWS SDK's package config reads the profiles, and loads the credentials of SSO, web identities, containers and instances. The code
// here adjusts it where it would select another identity than docs/object-stores.md states, or does not suit a server.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
)

const (
	// defaultSessionName replaces the SDK's timestamp. The name is part of the principal, and Amazon MSK rejects a reauthentication
	// that changes the principal.
	defaultSessionName     = "streambus"
	defaultSessionDuration = time.Hour
	// globalSTSRegion is the SDK's name for the endpoint sts.amazonaws.com.
	globalSTSRegion = "aws-global"
	// legacyRetryMode is the default of the AWS CLI 1 and of boto3. The SDK rejects it.
	legacyRetryMode = "legacy"
)

// awsLoader loads the credentials of an identity. It reads the environment and the files each time, so that changes need no restart.
type awsLoader struct {
	AWSIdentity
	client   aws.HTTPClient
	instance *instanceRole
}

func newAWSLoader(id AWSIdentity) awsLoader {
	client := awshttp.NewBuildableClient().WithTimeout(credentialTimeout) // the SDK's cache hides the caller's context from requests
	return awsLoader{id, client.WithTransportOptions(func(t *http.Transport) { t.DisableKeepAlives = true }), &instanceRole{}}
}

// load uses the first source that is configured. If that fails, it does not continue with another identity.
func (l awsLoader) load(ctx context.Context) (aws.Credentials, time.Time, error) {
	source, provider, err := l.baseProvider(ctx)
	if err == nil && l.RoleARN != "" {
		source = fmt.Sprintf("assuming role %s: %s", l.RoleARN, source)
		provider, err = l.assumeRole(ctx, provider, l.AWSIdentity, defaultSessionDuration)
	}
	var v aws.Credentials
	if err == nil {
		v, err = provider.Retrieve(ctx)
	}
	if rejection, ok := errors.AsType[smithy.APIError](err); ok { // without the SDK's layers of context
		err = rejection
	}
	if err == nil && !v.HasKeys() {
		err = errors.New("no access key")
	}
	if err != nil {
		return aws.Credentials{}, time.Time{}, fmt.Errorf("%s: %w", source, err)
	}
	return v, v.Expires, nil
}

// baseProvider returns the first source that is configured, and its name for errors.
func (l awsLoader) baseProvider(ctx context.Context) (source string, provider aws.CredentialsProvider, err error) {
	if os.Getenv("AWS_RETRY_MODE") == legacyRetryMode { // no option keeps the SDK from reading it
		_ = os.Unsetenv("AWS_RETRY_MODE")
	}
	variables, err := config.NewEnvConfig()
	if l.Profile == "" && variables.Credentials.HasKeys() { // they work whatever is wrong with the other settings
		return "environment", credentials.StaticCredentialsProvider{Value: variables.Credentials}, nil
	}
	if err != nil {
		return "environment", nil, err
	}
	name := cmp.Or(l.Profile, variables.SharedConfigProfile, config.DefaultSharedConfigProfile)
	source = fmt.Sprintf("profile %q", name)
	profile, err := readAWSProfile(ctx, name)
	switch {
	case err != nil:
		return source, nil, err
	case hasCredentialSource(profile): // the SDK would prefer a web identity in the environment
		provider, err = l.profileProvider(ctx, profile)
		return source, provider, err
	case l.Profile != "":
		return source, nil, errors.New("it has no credentials")
	}
	cfg, err := l.sdkConfig(ctx, nil)
	if err == nil && aws.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil)) {
		cfg.Credentials = l.instance.provider(cfg)
	}
	return platformSource(variables), cfg.Credentials, err
}

func hasCredentialSource(p *config.SharedConfig) bool {
	return p.Credentials.HasKeys() || usesSSO(p) || cmp.Or(p.RoleARN, p.CredentialProcess, p.LoginSession) != ""
}

func usesSSO(p *config.SharedConfig) bool { return p.SSOSessionName != "" || p.SSOStartURL != "" }

// platformSource names the source that the SDK selects if there are neither keys nor a profile.
func platformSource(variables config.EnvConfig) string {
	switch {
	case variables.WebIdentityTokenFilePath != "":
		return "web identity for role " + variables.RoleARN
	case variables.ContainerCredentialsRelativePath != "" || variables.ContainerCredentialsEndpoint != "":
		return "container role"
	}
	return "no AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, profile, web identity or container role is configured; instance role"
}

// profileProvider returns the credentials of a profile, with those of its source_profile as the base of its role.
func (l awsLoader) profileProvider(ctx context.Context, p *config.SharedConfig) (aws.CredentialsProvider, error) {
	var base aws.CredentialsProvider
	var err error
	switch {
	case p.MFASerial != "" && p.RoleARN != "":
		return nil, errors.New("mfa_serial is not supported")
	case p.RoleDurationSeconds != nil && *p.RoleDurationSeconds <= 0 && p.RoleARN != "": // the SDK reads any other text as 0
		return nil, errors.New("duration_seconds must be a positive number")
	case p.Source != nil && p.Source.Credentials.HasKeys(): // the SDK would also assume any role of that profile
		base = credentials.StaticCredentialsProvider{Value: p.Source.Credentials}
	case p.Source != nil:
		base, err = l.profileProvider(ctx, p.Source)
	case p.CredentialProcess != "" && !p.Credentials.HasKeys() && !usesSSO(p):
		base = credentialProcess(p.CredentialProcess)
	case p.RoleARN != "" && p.CredentialSource == "" && p.WebIdentityTokenFile == "": // the SDK would try the instance role
		return nil, errors.New("role_arn requires source_profile, web_identity_token_file or credential_source")
	case p.CredentialSource == "Ec2InstanceMetadata" && !p.Credentials.HasKeys():
		cfg, err := l.sdkConfig(ctx, p)
		if err != nil {
			return nil, err
		}
		return assumeRoleWith(cfg, l.instance.provider(cfg), profileRole(p), sessionDuration(p)), nil
	default:
		cfg, err := l.sdkConfig(ctx, p)
		return cfg.Credentials, err
	}
	if err != nil || p.RoleARN == "" {
		return base, err
	}
	return l.assumeRole(ctx, base, profileRole(p), sessionDuration(p))
}

func profileRole(p *config.SharedConfig) AWSIdentity {
	return AWSIdentity{RoleARN: p.RoleARN, SessionName: p.RoleSessionName, ExternalID: p.ExternalID}
}

func sessionDuration(p *config.SharedConfig) time.Duration {
	return cmp.Or(aws.ToDuration(p.RoleDurationSeconds), defaultSessionDuration)
}

func (l awsLoader) assumeRole(ctx context.Context, base aws.CredentialsProvider, role AWSIdentity, duration time.Duration) (aws.CredentialsProvider, error) {
	cfg, err := l.sdkConfig(ctx, nil, config.WithCredentialsProvider(base))
	if err != nil {
		return nil, err
	}
	return assumeRoleWith(cfg, base, role, duration), nil
}

func assumeRoleWith(cfg aws.Config, base aws.CredentialsProvider, role AWSIdentity, duration time.Duration) aws.CredentialsProvider {
	cfg.Credentials = base
	cfg.BaseEndpoint = nil // AWS_ENDPOINT_URL names the object store
	return stscreds.NewAssumeRoleProvider(sts.NewFromConfig(cfg, preferExplicitEndpoint), role.RoleARN, func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = cmp.Or(role.SessionName, defaultSessionName)
		o.Duration = duration
		if role.ExternalID != "" {
			o.ExternalID = &role.ExternalID
		}
	})
}

// preferExplicitEndpoint disables the settings that select one of Amazon's endpoints, which STS rejects together with an explicit one.
func preferExplicitEndpoint(o *sts.Options) {
	if o.BaseEndpoint != nil {
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
	}
}

// sdkConfig returns the SDK's configuration for a profile, or with nil for the environment.
func (l awsLoader) sdkConfig(ctx context.Context, p *config.SharedConfig, options ...func(*config.LoadOptions) error) (cfg aws.Config, err error) {
	region := cmp.Or(l.Region, globalSTSRegion)
	if l.Region == "" && os.Getenv("AWS_ENDPOINT_URL_STS") != "" {
		region = globalRegion // for the signature
	}
	var duration time.Duration
	if p != nil {
		duration = sessionDuration(p)
		options = append(options, config.WithSharedConfigProfile(p.Profile))
	}
	options = append(options,
		config.WithRegion(region), config.WithHTTPClient(l.client), config.WithLogger(logging.Nop{}),
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }),                               // the callers retry
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = l.client }), // the default has no timeout
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, defaultSessionName)
			o.Duration = duration
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), preferExplicitEndpoint)
			}
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, defaultSessionName)
			o.Duration = duration
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), preferExplicitEndpoint)
			}
		}),
	)
	files, err := scanAWSFiles() // readAWSProfile has rejected malformed lines, unless the keys in the environment make them irrelevant
	if err != nil {
		return cfg, err
	}
	var emptyProfile string
	if name := os.Getenv("AWS_PROFILE"); name != "" && p == nil { // it is not needed, but the SDK would insist that it exists
		emptyProfile = "[profile " + name + "]\n"
	}
	err = files.withPaths(emptyProfile, func(configFiles, credentialsFiles []string) (err error) {
		options = append(options, config.WithSharedConfigFiles(configFiles), config.WithSharedCredentialsFiles(credentialsFiles))
		cfg, err = config.LoadDefaultConfig(ctx, options...)
		return err
	})
	return cfg, err
}
