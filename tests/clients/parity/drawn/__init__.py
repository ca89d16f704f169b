"""The simulator's production runs on real servers: `drawn`. docs/parity.md describes the method."""
