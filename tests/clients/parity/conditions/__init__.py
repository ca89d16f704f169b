"""The conditions. Each one runs twice, and does not know which kind of server it runs against."""
