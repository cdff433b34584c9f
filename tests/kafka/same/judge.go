// Compares the answers with what is expected. Pure.

package main

import (
	"fmt"
	"slices"
	"strings"
)

var sides = pair{"Kafka", "Felix"}

// pair has the answers of Kafka and of Felix to one step.
type pair [2]string

// A difference is expected in this step, and the manual tells of it in these words.
type difference struct{ step, kafka, felix, manual string }

// judge returns the problems. A difference that has gone is one too, so that list and manual stay true.
func judge(answers map[string]pair, differences []difference, manual string) (problems []string) {
	expected := map[string]bool{}
	manual = strings.Join(strings.Fields(manual), " ")
	for _, d := range differences {
		expected[d.step] = true
		if want := (pair{d.kafka, d.felix}); answers[d.step] != want {
			problems = append(problems, fmt.Sprintf("%s: Kafka and Felix answer %q, and not %q", d.step, answers[d.step], want))
		}
		if !strings.Contains(manual, d.manual) {
			problems = append(problems, fmt.Sprintf("%s: the manual does not say %q", d.step, d.manual))
		}
	}
	for step, both := range answers {
		if both[0] != both[1] && !expected[step] {
			problems = append(problems, fmt.Sprintf("%s: Kafka answers %q, and Felix %q", step, both[0], both[1]))
		}
	}
	slices.Sort(problems)
	return problems
}
