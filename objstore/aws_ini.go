package objstore

// The AWS SDK skips whatever it does not understand in the shared files, and then continues with another identity. The code here finds
// those lines before the SDK reads the text.

import (
	"regexp"
	"slices"
	"strings"
)

var (
	sectionLine  = regexp.MustCompile(`^\[([^#;]*[^#;\s][^#;]*)\]\s*([#;].*)?$`)
	propertyLine = regexp.MustCompile(`^([^\[=:][^=:]*)[=:](.*)$`)
	// quotedCommand matches a credential_process that starts and ends with a quote. The SDK removes those two, even if they belong to
	// different words.
	quotedCommand = regexp.MustCompile(`(?mi)^([ \t]*credential_process[ \t]*=[ \t]*)(".*"|'.*')[ \t\r]*$`)
)

// awsINI is the text of a shared config or credentials file.
type awsINI struct {
	lines     []string
	sections  []awsSection
	malformed int // the number of the first line that is neither a comment, a section's title nor a property; 0 if there is none
}

type awsSection struct {
	title      string
	line       int // an index of awsINI.lines
	properties map[string]awsProperty
}

type awsProperty struct {
	value string
	line  int // 0 if the property is absent, since a title precedes it
}

func parseAWSINI(text string) *awsINI {
	f := &awsINI{lines: strings.Split(text, "\n")}
	properties := map[string]awsProperty{} // those before the first section have no effect
	for i, line := range f.lines {
		line = strings.TrimSpace(line)
		section, property := sectionLine.FindStringSubmatch(line), propertyLine.FindStringSubmatch(line)
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case section != nil:
			properties = map[string]awsProperty{}
			f.sections = append(f.sections, awsSection{strings.Join(strings.Fields(section[1]), " "), i, properties})
		case property != nil:
			properties[strings.ToLower(strings.TrimSpace(property[1]))] = awsProperty{strings.TrimSpace(property[2]), i}
		case f.malformed == 0:
			f.malformed = i + 1
		}
	}
	return f
}

// forSDK returns the text in the form that the SDK reads correctly. titlePrefix precedes a profile's name in this file's titles.
func (f *awsINI) forSDK(titlePrefix string) string {
	lines := slices.Clone(f.lines)
	for _, s := range f.sections {
		title := titlePrefix + strings.TrimPrefix(s.title, "profile ")
		if s.hasRole() && f.skipsRole(s, title) {
			lines[s.line] = "[" + title + "]"
		}
		id, secret := s.properties["aws_access_key_id"], s.properties["aws_secret_access_key"]
		if id.line > 0 && secret.line > 0 && (id.value == "") != (secret.value == "") {
			lines[secret.line] = "" // the SDK rejects a missing half of the keys, but takes an empty one for a profile without keys
		}
	}
	return quotedCommand.ReplaceAllString(strings.Join(lines, "\n"), `${1}"${2}"`)
}

func (s awsSection) hasRole() bool { return s.properties["role_arn"].value != "" }

// skipsRole reports whether the SDK would leave a profile without a role, because its section lacks the proper title. Releases up to 0.8
// accept a role under either title.
func (f *awsINI) skipsRole(s awsSection, properTitle string) bool {
	hasProper := false
	for _, other := range f.sections {
		if other.title == properTitle && other.hasRole() {
			return false
		}
		hasProper = hasProper || other.title == properTitle
	}
	return s.title != "default" || hasProper // [default] counts in the config file, unless [profile default] replaces it
}
