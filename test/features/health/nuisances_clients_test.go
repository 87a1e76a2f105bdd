//go:build integration

package health

// clientNuisances returns the nuisances that a client causes.
func clientNuisances() []nuisance {
	return nil
}
