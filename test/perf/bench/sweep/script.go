package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A script runs steps of the plan, and fills in their placeholders.
type script struct {
	cluster   *cluster
	number    int
	responses [][]byte
}

func (c *cluster) newScript(number int) *script { return &script{cluster: c, number: number} }

// run stops at the first error.
func (s *script) run(ctx context.Context, steps ...string) error {
	for _, step := range steps {
		step, err := s.expand(step)
		if err != nil {
			return err
		}
		response, err := s.cluster.execute(ctx, step)
		if err != nil {
			return fmt.Errorf("%.80s: %w", step, err)
		}
		s.responses = append(s.responses, response)
	}
	return nil
}

func (s *script) expand(step string) (_ string, failure error) {
	expanded := os.Expand(step, func(name string) string {
		value, ok := s.lookUp(name)
		if !ok {
			failure = errors.Join(failure, fmt.Errorf("no value for $%s", name))
		}
		return value
	})
	return expanded, failure
}

// lookUp returns the value of a placeholder.
func (s *script) lookUp(name string) (string, bool) {
	if name == "n" {
		return strconv.Itoa(s.number), true
	}
	if _, isTemporary := s.cluster.plan.Temporary[name]; isTemporary {
		return fmt.Sprintf("%s-%d", strings.ReplaceAll(name, "_", "-"), s.number), true
	}
	if value, ok := s.cluster.names[name]; ok {
		return value, true
	}

	field, wantsAll := strings.CutSuffix(name, "...")
	pattern := regexp.MustCompile(`"` + regexp.QuoteMeta(field) + `": ?("[^"]*"|\d+)`)
	for _, response := range slices.Backward(s.responses) {
		var values []string
		for _, match := range pattern.FindAllSubmatch(response, -1) {
			values = append(values, string(match[1]))
		}
		switch {
		case len(values) == 0:
		case wantsAll:
			return strings.Join(values, ","), true
		default:
			return strings.Trim(values[0], `"`), true
		}
	}
	return "", false
}
