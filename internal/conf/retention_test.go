package conf

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func loadVariables(t *testing.T, variables map[string]string) Settings {
	t.Helper()
	s, err := load(nil, func(name string) (string, bool) { return variables[name], true }, host("box", 0))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEveryRetentionSettingIsListed(t *testing.T) {
	for _, row := range table {
		deletes := strings.Contains(row.Name, "retention") && !strings.HasPrefix(row.Name, "local-")
		listed := slices.Contains(RetentionSettings, RetentionSetting(row.Name))
		if listed != deletes || strings.HasSuffix(row.Help, keptIfUnset) != deletes {
			t.Errorf("%s: listed is %t, with the help %q", row.Name, listed, row.Help)
		}
	}
}

func TestOnlyGivenRetentionIsExplicit(t *testing.T) {
	s := loadVariables(t, map[string]string{"SKEIN_RETENTION_AGE": "7d", "SKEIN_GROUP_RETENTION": "0", "SKEIN_BACKUP_RETENTION": ""})
	if want := []RetentionSetting{RetentionAge, GroupRetention}; !slices.Equal(s.ExplicitRetention, want) {
		t.Errorf("explicit are %v, want %v", s.ExplicitRetention, want)
	}
}

func TestLimitsReadBackFromSharedSettings(t *testing.T) {
	for _, variables := range []map[string]string{
		nil,
		{"SKEIN_RETENTION_AGE": "-1", "SKEIN_RETENTION_BYTES": "1GiB", "SKEIN_GROUP_RETENTION": "30d"},
		{"SKEIN_RETENTION_AGE": "36500d", "SKEIN_BACKUP_RETENTION": "7d", "SKEIN_TRANSACTIONAL_ID_RETENTION": "1.5s"},
	} {
		s := loadVariables(t, variables)
		got, err := ParseLimits(s.Shared())
		if err != nil || !maps.Equal(got, s.Limits()) || len(got) != len(RetentionSettings) {
			t.Errorf("%v reads back as %v, %v", s.Limits(), got, err)
		}
		if shown := loadVariables(t, nil).WithLimits(got).Shared(); !maps.Equal(shown, s.Shared()) {
			t.Errorf("shown as %v, want %v", shown, s.Shared())
		}
	}
}

func TestLocalRetentionMayExceedAnUnsetRetention(t *testing.T) {
	s := loadVariables(t, map[string]string{"SKEIN_ARCHIVE_URL": "file:///a", "SKEIN_LOCAL_RETENTION_AGE": "30d"})
	if s.LocalRetentionAge != 30*day {
		t.Errorf("local-retention-age is %s", s.LocalRetentionAge)
	}
}
