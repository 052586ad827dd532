package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/streambus/streambus/internal/text/textfile"
)

// readAWSProfile reads a profile from the shared config and credentials files. Only the default profile may be absent.
func readAWSProfile(ctx context.Context, name string) (*config.SharedConfig, error) {
	var profile config.SharedConfig
	err := withSharedFiles(true, func(configFiles, credentialsFiles []string) (err error) {
		profile, err = config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
			o.ConfigFiles = configFiles
			o.CredentialsFiles = credentialsFiles
		})
		return err
	})
	missing, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case !isMissing || missing.Profile != name:
		return &profile, err
	case name == config.DefaultSharedConfigProfile:
		return &config.SharedConfig{}, nil
	}
	return nil, errors.New("not found in the shared config and credentials files")
}

// withSharedFiles passes the paths at which the SDK can read the shared files, once. With strict, a malformed line is an error. The SDK
// would skip it, and so miss a role, or add the properties after a malformed title to the previous profile.
func withSharedFiles(strict bool, read func(configFiles, credentialsFiles []string) error) error {
	configFiles, closeConfig, err := openSharedFile("AWS_CONFIG_FILE", "config", "profile ", strict)
	if err != nil {
		return err
	}
	defer closeConfig()
	credentialsFiles, closeCredentials, err := openSharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials", "", strict)
	if err != nil {
		return err
	}
	defer closeCredentials()
	return read(configFiles, credentialsFiles)
}

// openSharedFile returns no path or one, but never nil, for which the SDK would use its defaults.
//
// The SDK ignores a file that it cannot open, and a profile behind a byte order mark, and then continues with another identity. So the
// file is read here first. The SDK accepts only paths, so a text that needs a correction reaches it through a pipe, which keeps the
// secrets off the disk.
func openSharedFile(variable, base, titlePrefix string, strict bool) (paths []string, release func(), err error) {
	home, _ := os.UserHomeDir() // a container may have none
	explicit := os.Getenv(variable)
	path := cmp.Or(explicit, filepath.Join("/", home, ".aws", base))
	raw, err := os.ReadFile(path)
	if err != nil {
		if explicit == "" || errors.Is(err, fs.ErrNotExist) { // a service's home directory is often inaccessible
			return []string{}, func() {}, nil
		}
		return nil, nil, err
	}
	text, err := textfile.Read(func(string) ([]byte, error) { return raw, nil }, path)
	if err != nil {
		return nil, nil, err
	}
	file := parseAWSINI(string(text))
	if strict && file.malformed > 0 { // the line may hold a secret
		return nil, nil, fmt.Errorf("%s is not a valid INI file: line %d is neither [SECTION] nor NAME = VALUE", path, file.malformed)
	}
	corrected := file.forSDK(titlePrefix)
	if corrected == string(raw) {
		return []string{path}, func() {}, nil
	}
	return pipeAsFile([]byte(corrected))
}

func pipeAsFile(text []byte) (paths []string, release func(), err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	go func() {
		_, _ = w.Write(text) // it fails only after release
		_ = w.Close()
	}()
	path := fmt.Sprint("/dev/fd/", r.Fd())
	if _, err := os.Stat(path); err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return []string{path}, func() { _ = r.Close() }, nil
}
