package main

import "testing"

func TestSQSRatioPairsConsecutiveRounds(t *testing.T) {
	rounds := func(batch float64, micros ...float64) (all []figures) {
		for _, cpu := range micros {
			all = append(all, figures{cpuPerMillion: cpu, throughput: 2, jobsPerReceive: batch})
		}
		return all
	}
	requireText(t, sqsTable([]sqsRow{
		{"Skein", 100, rounds(10, 12, 30, 44), rounds(5, 10, 20, 40)},
		{"ElasticMQ", 100, rounds(10, 90), nil},
	}),
		"| Skein | 100 | 30 | 20 | 1.20 (1.15 to 1.35) | 2000 | 2000 | 5.00 jobs per receive |\n",
		"| ElasticMQ | 100 | 90 |  |  | 2000 |  |  |\n")
}
