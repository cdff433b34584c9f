"""The workloads. seeds.py lists them, and parts.py has their interface."""
