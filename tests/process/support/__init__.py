"""Helpers that several modules of process tests share, by subject."""
