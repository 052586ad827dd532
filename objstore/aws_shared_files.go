package objstore

// The AWS SDK reads the shared config and credentials files. It skips a file that it cannot open and whatever it does not understand, and
// then continues with another identity. The code here scans the files to report those cases, and never passes a copy to the SDK.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
)

var (
	sectionLine = regexp.MustCompile(`^\[([^#;]*[^#;\s][^#;]*)\]\s*([#;].*)?$`)
	// propertyLine captures the name, and the value without a comment.
	propertyLine = regexp.MustCompile(`^([^\[=:][^=:]*)[=:](.*?)(\s[#;].*)?$`)
)

const titleRule = "a section must be [profile NAME] in the config file, and [NAME] in the credentials file"

// awsFile is the shared config or credentials file.
type awsFile struct {
	path      string // empty if there is no file
	sections  []awsSection
	malformed int // the number of the first line that is neither a comment, a section's title nor a property; 0 if there is none
}

type awsSection struct {
	title      string
	properties map[string]string
}

type awsFiles struct{ config, credentials awsFile }

func scanAWSFiles() (awsFiles, error) {
	configFile, configErr := scanAWSFile("AWS_CONFIG_FILE", "config")
	credentialsFile, credentialsErr := scanAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	return awsFiles{configFile, credentialsFile}, cmp.Or(configErr, credentialsErr)
}

func scanAWSFile(variable, base string) (awsFile, error) {
	home, _ := os.UserHomeDir() // a container may have none
	explicit := os.Getenv(variable)
	f := awsFile{path: cmp.Or(explicit, filepath.Join("/", home, ".aws", base))}
	text, err := os.ReadFile(f.path)
	if err != nil && (explicit == "" || errors.Is(err, fs.ErrNotExist)) { // a service's home directory is often inaccessible
		return awsFile{}, nil
	}
	properties := map[string]string{} // those before the first section have no effect
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		section, property := sectionLine.FindStringSubmatch(line), propertyLine.FindStringSubmatch(line)
		switch {
		case strings.Contains(line, "\r"): // even in a comment, since it hides the lines after it
			f.malformed = cmp.Or(f.malformed, i+1)
		case strings.HasPrefix(line, "\ufeff"): // the SDK would take a title for a property
			f.malformed = cmp.Or(f.malformed, i+1)
		case line == "" || line[0] == '#' || line[0] == ';':
		case section != nil:
			properties = map[string]string{}
			f.sections = append(f.sections, awsSection{strings.Join(strings.Fields(section[1]), " "), properties})
		case property != nil:
			properties[strings.ToLower(strings.TrimSpace(property[1]))] = strings.TrimSpace(property[2])
		default:
			f.malformed = cmp.Or(f.malformed, i+1)
		}
	}
	return f, err
}

// readAWSProfile reads a profile and its source profiles. Only the default profile may be absent.
func readAWSProfile(ctx context.Context, name string) (*config.SharedConfig, error) {
	files, err := scanAWSFiles()
	if err != nil {
		return nil, err
	}
	for _, f := range []awsFile{files.config, files.credentials} {
		if f.malformed > 0 { // the line may hold a secret
			return nil, fmt.Errorf("%s is not a valid INI file: line %d is neither [SECTION] nor NAME = VALUE; "+
				"the file must be UTF-8 without a byte order mark, with LF or CRLF line ends", f.path, f.malformed)
		}
	}
	var profile config.SharedConfig
	err = files.withPaths("", func(configFiles, credentialsFiles []string) (err error) {
		profile, err = config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
			o.ConfigFiles = configFiles
			o.CredentialsFiles = credentialsFiles
		})
		return err
	})
	missing, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case isMissing && name == config.DefaultSharedConfigProfile && missing.Profile == name:
		profile.Profile = name
	case isMissing:
		return nil, fmt.Errorf("not found in the shared files: profile %q; %s", missing.Profile, titleRule)
	case err != nil:
		return nil, err
	}
	var seen []string // a profile can be its own source
	for p := &profile; p != nil && !slices.Contains(seen, p.Profile); p = p.Source {
		seen = append(seen, p.Profile)
		for _, s := range slices.Concat(files.config.sections, files.credentials.sections) {
			if err := s.reconcile(p); err != nil {
				return nil, err
			}
		}
	}
	return &profile, nil
}

// reconcile fails if the SDK has skipped the role or the keys that s gives to p. It also restores the quotes that the SDK removes from
// both ends of a credential_process, even if they belong to different words.
func (s awsSection) reconcile(p *config.SharedConfig) error {
	hasID, hasSecret := s.properties["aws_access_key_id"] != "", s.properties["aws_secret_access_key"] != ""
	switch command := s.properties["credential_process"]; {
	case strings.TrimPrefix(s.title, "profile ") != p.Profile:
	case s.properties["role_arn"] != "" && p.RoleARN == "":
		return fmt.Errorf("the role_arn of [%s] has no effect: %s", s.title, titleRule)
	case hasID != hasSecret && !p.Credentials.HasKeys():
		return fmt.Errorf("[%s] has partial credentials: set both aws_access_key_id and aws_secret_access_key", s.title)
	case command == `"`+p.CredentialProcess+`"` || command == `'`+p.CredentialProcess+`'`:
		p.CredentialProcess = command
	}
	return nil
}

// withPaths passes the paths at which the SDK can read the files, once. extra is INI text to merge into the config file.
func (f awsFiles) withPaths(extra string, read func(configFiles, credentialsFiles []string) error) error {
	configFiles, closeConfig, err := f.config.paths(extra)
	if err != nil {
		return err
	}
	defer closeConfig()
	credentialsFiles, closeCredentials, err := f.credentials.paths("")
	if err != nil {
		return err
	}
	defer closeCredentials()
	return read(configFiles, credentialsFiles)
}

// paths returns the file's path, and that of a pipe with overrides if there are any. The SDK skips an empty path like any absent file.
//
// It rejects a profile with retry_mode = legacy, which the AWS CLI documents, although its retries are disabled here. No option
// prevents that, but a later file takes precedence.
func (f awsFile) paths(overrides string) (paths []string, release func(), err error) {
	for _, s := range f.sections {
		if strings.Trim(s.properties["retry_mode"], `"'`) == legacyRetryMode {
			overrides += "[" + s.title + "]\nretry_mode = standard\n"
		}
	}
	if overrides == "" {
		return []string{f.path}, func() {}, nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	go func() {
		_, _ = w.WriteString(overrides) // it fails only after release
		_ = w.Close()
	}()
	return []string{f.path, fmt.Sprint("/dev/fd/", r.Fd())}, func() { _ = r.Close() }, nil
}
