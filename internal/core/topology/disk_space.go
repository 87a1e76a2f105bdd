package topology

// ShortSpacePercent is the available share of a disk below which it is short, so that its largest
// topics can be stopped. With the default reserve of 2%, a tenth of the disk is then free.
const ShortSpacePercent = 8

// ampleBytes is enough on a disk that mostly holds other programs' files, however large that is.
const ampleBytes = 5 << 30

// SpaceThreshold returns the available bytes below which a disk counts as having less than a percentage
// left. storedBytes is the size of its logs.
func SpaceThreshold(percent, diskBytes, storedBytes int64) int64 {
	return min(diskBytes/100*percent, max(ampleBytes, storedBytes))
}

// SpaceToFree returns how many more bytes must be available for a copy to fit, and to leave the disk not short.
func SpaceToFree(diskBytes, storedBytes, availableBytes, copyBytes int64) int64 {
	shortBelow := SpaceThreshold(ShortSpacePercent, diskBytes, storedBytes+copyBytes)
	return max(RepairShortfall(diskBytes, availableBytes, copyBytes), copyBytes+shortBelow-availableBytes)
}
