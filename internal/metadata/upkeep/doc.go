// Package upkeep is what those need who look after a cluster: whether it is whole (Verify), what a change of its size or a restart
// would do (PlanScale, PlanRestart), and what is lost with disks that do not come back (Losses). It asks the brokers through a
// small interface and decides by pure functions over what they tell (View). It changes nothing.
package upkeep
