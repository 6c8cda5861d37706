"""Each package holds the parts of the script with its name. The modules beside the scripts are shared."""
