//go:build integration

package health

// outsideNuisances returns the nuisances of the systems that brokers depend on.
func outsideNuisances() []nuisance {
	return nil
}
