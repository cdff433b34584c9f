"""The faults. seeds.py lists them, and parts.py has their interface."""
