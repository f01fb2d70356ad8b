package tests

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"spilo"
)

// The package uses another function that can do all that these do.
var superseded = regexp.MustCompile(`^spilo_(changes_\w+|client_(watch_into|switchover|restart|` +
	`upgrade)|agent_(open|from_text))$`)

func TestThePackageUsesAllOfTheHeader(t *testing.T) {
	header := string(must(os.ReadFile("../../libspilo/include/spilo/spilo.h")))
	header = regexp.MustCompile(`//.*`).ReplaceAllString(header, "")
	var sources strings.Builder
	for _, path := range must(filepath.Glob("../../libspilo/go/*.go")) {
		sources.Write(must(os.ReadFile(path)))
	}
	require := func(prefix, pattern, text string) {
		found := regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1)
		if len(found) == 0 {
			t.Errorf("spilo.h has no match for %s", pattern)
		}
		for _, name := range found {
			used := regexp.MustCompile(prefix + name[1] + `\b`).MatchString(sources.String())
			if !used && !superseded.MatchString(name[1]) {
				t.Errorf("libspilo/go does not use %s", name[1])
			}
		}
	}
	require(`C\.`, `\b(spilo_\w+)\(`, header)
	require(`C\.`, `\b(SPILO_\w+) = `, header)
	structs := regexp.MustCompile(`(?s)struct \w+ \{.*?\}`).FindAllString(header, -1)
	require(`\w\.`, `(\w+);`, strings.Join(structs, ""))
}

func TestEachReasonOfTheManualHasAConstant(t *testing.T) {
	names := func(path, pattern string) map[string]bool {
		out := map[string]bool{}
		text := string(must(os.ReadFile("../../libspilo/" + path)))
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			out[match[1]] = true
		}
		return out
	}
	documented := names("manual/reference/errors.md", "(?m)^\\| `(\\w+)` \\| `\\w+` \\|")
	for code := spilo.ErrNotFound; code <= spilo.ErrCommandFailed; code++ {
		delete(documented, code.Error())
	}
	equal(t, names("go/reasons.go", `Reason = "(\w+)"`), documented)
}
