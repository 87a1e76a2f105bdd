package topology

// Route is the current destination of a range's writes.
type Route struct {
	Generation Generation // the latest known
	Here       bool       // this incarnation leads it, and it is open
	Sealed     bool       // it is closing or its leader is down, and its successor is not known yet
}
