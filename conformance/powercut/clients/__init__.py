"""The clients. They keep running through all cuts, note what they were promised, and check it after each cut."""
