package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kahuna/internal/base/text"
)

const exampleColumns = 100

// commonKeys are the settings that most operators need, in the order in which they are documented.
var commonKeys = []string{
	"config", "data-dir", "node-name", "listen", "cluster-listen", "peer-listen", "admin-listen", "advertise-host",
	"join", "bootstrap-expect", "cluster-secret-file", "requirepass", "zone", "memory-bytes-max", "backup-target", "log-level",
}

// deploymentKeys are the common settings that every deployment of a cluster considers.
var deploymentKeys = commonKeys[:12]

// documented returns a section with the common settings, followed by the advanced ones by topic.
func documented() []section {
	common, byKey := section{title: "Common settings"}, ByKey()
	for _, key := range commonKeys {
		common.settings = append(common.settings, byKey[key])
	}
	sections := []section{common}
	for _, topic := range table(Default()) {
		topic.settings = slices.DeleteFunc(topic.settings, func(s Setting) bool { return slices.Contains(commonKeys, s.Key) })
		if len(topic.settings) > 0 {
			sections = append(sections, topic)
		}
	}
	return sections
}

// ShortFlagHelp returns the flags that a deployment needs, each with the first sentence of its help.
func ShortFlagHelp() string {
	const flagColumns = 26
	var b strings.Builder
	byKey := ByKey()
	for _, key := range deploymentKeys {
		s, flag := byKey[key], "--"+key
		if s.Secret() {
			flag += "[" + FileSuffix + "]"
		}
		summary, _, _ := strings.Cut(strings.TrimSuffix(s.Help, "."), ". ")
		if s.Default() != "" {
			summary += " (" + s.Default() + ")"
		}
		for _, line := range text.Wrap(summary+".", exampleColumns-flagColumns) {
			fmt.Fprintf(&b, "   %-*s%s\n", flagColumns-3, flag, line)
			flag = ""
		}
	}
	return b.String()
}

// FlagHelp returns all flags of `kahuna server` for its help.
func FlagHelp() string {
	var b strings.Builder
	for i, section := range documented() {
		if i > 0 {
			section.title = "Advanced: " + section.title
		}
		fmt.Fprintf(&b, "\n%s:\n", strings.ToUpper(section.title))
		for _, s := range section.settings {
			operand := " VALUE"
			if s.Switch() {
				operand = "[=false]"
			}
			fmt.Fprintf(&b, "   --%s%s  [$%s]\n", s.Key, operand, s.Env())
			if key := s.Key + FileSuffix; s.Secret() {
				fmt.Fprintf(&b, "   --%s PATH  [$%s]\n", key, EnvName(key))
			}
			for _, line := range text.Wrap(s.Help+" Default: "+s.shownDefault()+".", exampleColumns-7) {
				fmt.Fprintf(&b, "       %s\n", line)
			}
		}
	}
	return b.String()
}

// shownDefault returns the default for readers. Durations and sizes are repeated in a larger unit.
func (s Setting) shownDefault() string {
	text := s.Default()
	if text == "" || s.onlyIfGiven {
		return "none"
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	for _, u := range []struct {
		suffix string
		size   int64
		name   string
	}{
		{"-ms", 86_400_000, "d"}, {"-ms", 60_000, "min"}, {"-ms", 1000, "s"},
		{"-bytes", gib, "GiB"}, {"-bytes", mib, "MiB"}, {"-bytes", kib, "KiB"},
	} {
		if n > 0 && n%u.size == 0 && strings.Contains(s.Key, u.suffix) {
			return fmt.Sprintf("%d (%d %s)", n, n/u.size, u.name)
		}
	}
	return text
}
