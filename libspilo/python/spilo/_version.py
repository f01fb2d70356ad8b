"""The release of libspilo to which this package belongs. The library may be newer."""

VERSION = "0.6.0"
